package routing

import (
	"encoding/binary"
	"hash/crc32"
	"math"
	"math/bits"
	"slices"
)

// The strategies.
const (
	Hash = "hash" // MurmurHash3, as in RabbitMQ's stream clients
	Key  = "key"  // the binding key
	Java = "java" // MurmurHash2, as in Kafka's Java client
	// Librdkafka is CRC-32, as in the default partitioner of librdkafka. That library sends an empty key to any partition.
	Librdkafka = "librdkafka"
)

var hashes = map[string]func([]byte) uint32{Hash: murmur3, Java: murmur2, Librdkafka: crc32.ChecksumIEEE}

// Strategies lists the strategies.
func Strategies() []string { return []string{Hash, Key, Java, Librdkafka} }

// Valid reports whether strategy is one of Strategies, or empty for the default.
func Valid(strategy string) bool { return strategy == "" || slices.Contains(Strategies(), strategy) }

// Default returns Hash for partitions that are numbered from 0, and Key for others. It goes by
// their names, because the stream protocol can't list binding keys.
func Default(superStream string, partitions []string) string {
	if len(partitions) > 0 && partitions[0] == superStream+"-0" {
		return Hash
	}
	return Key
}

// ByHash is By with the strategy Hash.
func ByHash(key string, partitions []string) []string { return By(Hash, key, partitions) }

// By returns the one partition for a key. It returns nothing if there are no partitions, or if the strategy does not hash.
func By(strategy, key string, partitions []string) []string {
	hash := hashes[strategy]
	if len(partitions) == 0 || hash == nil {
		return nil
	}
	return []string{partitions[hash([]byte(key))%uint32(len(partitions))]}
}

// murmur2 is the 32-bit MurmurHash2 with Kafka's seed. Java's client drops the sign bit.
func murmur2(b []byte) uint32 {
	const m = 0x5bd1e995
	h := 0x9747b28c ^ uint32(len(b))
	for block := range slices.Chunk(b, 4) {
		var word [4]byte
		copy(word[:], block)
		k := binary.LittleEndian.Uint32(word[:])
		if len(block) < 4 {
			h = (h ^ k) * m
			break
		}
		k *= m
		h = h*m ^ (k^k>>24)*m
	}
	h = (h ^ h>>13) * m
	return (h ^ h>>15) & math.MaxInt32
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
