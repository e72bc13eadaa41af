package routing

import (
	"encoding/binary"
	"math/bits"
	"slices"
)

// The strategies.
const (
	Hash = "hash"
	Key  = "key"
)

// Valid reports whether strategy is Hash, Key, or empty for the default.
func Valid(strategy string) bool { return strategy == "" || strategy == Hash || strategy == Key }

// Default returns Hash for partitions that are numbered from 0, and Key for others. It goes by
// their names, because the stream protocol can't list binding keys.
func Default(superStream string, partitions []string) string {
	if len(partitions) > 0 && partitions[0] == superStream+"-0" {
		return Hash
	}
	return Key
}

// ByHash returns the one partition for a key, or nothing if there are no partitions.
func ByHash(key string, partitions []string) []string {
	if len(partitions) == 0 {
		return nil
	}
	return []string{partitions[murmur3([]byte(key))%uint32(len(partitions))]}
}

// seed is the same in all public clients.
const seed = 104729

// murmur3 is the 32-bit MurmurHash3.
func murmur3(b []byte) uint32 {
	h := uint32(seed)
	for block := range slices.Chunk(b, 4) {
		var word [4]byte
		copy(word[:], block)
		h ^= bits.RotateLeft32(binary.LittleEndian.Uint32(word[:])*0xcc9e2d51, 15) * 0x1b873593
		if len(block) == 4 {
			h = bits.RotateLeft32(h, 13)*5 + 0xe6546b64
		}
	}
	h ^= uint32(len(b))
	h = (h ^ h>>16) * 0x85ebca6b
	h = (h ^ h>>13) * 0xc2b2ae35
	return h ^ h>>16
}
