package packed

import (
	"encoding/binary"
	"math/bits"
)

// isUsualLZ4 wants one frame of independent blocks, which is all that Java reads. It wants the right
// checksums of the head and the content, which Unpack skips and clients check. And it wants none for each
// block, although aiokafka writes those, because kafka-go fails at them. unpack_lz4.go shows the frame.
func isUsualLZ4(data, records []byte) bool {
	const blockSizeReserved, blockSizeMin = 0x8f, 0x40
	le := binary.LittleEndian
	if len(data) < lz4HeadBytes {
		return false
	}
	flags := data[4]
	blockSize := data[5]
	if flags&(lz4Independent|lz4BlockChecksum) != lz4Independent || blockSize&blockSizeReserved != 0 || blockSize < blockSizeMin {
		return false
	}
	at := lz4HeadBytes
	if flags&lz4Size != 0 {
		if at += 8; le.Uint64(data[6:]) != uint64(len(records)) {
			return false
		}
	}
	if data[at-1] != byte(xxh32(data[4:at-1])>>8) {
		return false
	}
	blockBytesMax := 1 << (8 + 2*(blockSize>>4))
	for length := le.Uint32(data[at:]); length != 0; length = le.Uint32(data[at:]) {
		block := data[at+4:][:length&^lz4Uncompressed]
		if len(block) == 0 || len(block) > blockBytesMax {
			return false
		}
		if length&lz4Uncompressed == 0 && !isUsualLZ4Block(block, blockBytesMax) {
			return false
		}
		at += 4 + len(block)
	}
	if at += 4; flags&lz4Checksum != 0 {
		if at += 4; le.Uint32(data[at-4:]) != xxh32(records) {
			return false
		}
	}
	return at == len(data)
}

// appendBareLZ4 appends a frame without its size and its optional checksums. ok is false if another frame follows.
func appendBareLZ4(dst, frame []byte) (_ []byte, ok bool) {
	flags := frame[4]
	optional := func(flag byte, size int) int { return size * min(int(flags&flag), 1) }
	head := []byte{flags &^ (lz4BlockChecksum | lz4Size | lz4Checksum), frame[5]}
	dst = append(append(append(dst, lz4Magic...), head...), byte(xxh32(head)>>8))
	for at := lz4HeadBytes + optional(lz4Size, 8); ; at += optional(lz4BlockChecksum, 4) {
		length := binary.LittleEndian.Uint32(frame[at:])
		end := at + 4 + int(length&^lz4Uncompressed)
		dst = append(dst, frame[at:end]...)
		if at = end; length == 0 {
			return dst, at+optional(lz4Checksum, 4) == len(frame)
		}
	}
}

// isUsualLZ4Block wants a block that refers to no earlier one, and ends as the format demands: with at
// least 5 literals, and with its last match at least 12 bytes before the end.
func isUsualLZ4Block(block []byte, bytesMax int) bool {
	const matchBytesMin, lastLiteralsMin, lastMatchMin = 4, 5, 12
	at, size, lastMatch := 0, 0, -1
	length := func(nibble byte) int {
		n := int(nibble)
		for more := nibble == 15; more && at < len(block); at++ {
			n += int(block[at])
			more = block[at] == 255
		}
		return n
	}
	for at < len(block) {
		token := block[at]
		at++
		literals := length(token >> 4)
		at += literals
		size += literals
		if at+2 > len(block) {
			endsWell := lastMatch < 0 || literals >= lastLiteralsMin && size-lastMatch >= lastMatchMin
			return at == len(block) && endsWell && size > 0 && size <= bytesMax
		}
		if distance := int(binary.LittleEndian.Uint16(block[at:])); distance > size {
			return false
		}
		at += 2
		lastMatch = size
		size += matchBytesMin + length(token&15)
	}
	return false
}

// xxh32 is the checksum of LZ4's frames, with the seed 0. The library does not export its own.
func xxh32(b []byte) uint32 {
	const p1, p2, p3, p4, p5 uint32 = 2654435761, 2246822519, 3266489917, 668265263, 374761393
	le := binary.LittleEndian
	size := uint32(len(b))
	h := p5
	if len(b) >= 16 {
		var v1, v2, v3, v4 uint32 = p1, p2, 0, 0
		v1 += p2 // these overflow, so they can't be constants
		v4 -= p1
		for ; len(b) >= 16; b = b[16:] {
			v1 = bits.RotateLeft32(v1+le.Uint32(b[:4])*p2, 13) * p1
			v2 = bits.RotateLeft32(v2+le.Uint32(b[4:8])*p2, 13) * p1
			v3 = bits.RotateLeft32(v3+le.Uint32(b[8:12])*p2, 13) * p1
			v4 = bits.RotateLeft32(v4+le.Uint32(b[12:16])*p2, 13) * p1
		}
		h = bits.RotateLeft32(v1, 1) + bits.RotateLeft32(v2, 7) + bits.RotateLeft32(v3, 12) + bits.RotateLeft32(v4, 18)
	}
	for h += size; len(b) >= 4; b = b[4:] {
		h = bits.RotateLeft32(h+le.Uint32(b)*p3, 17) * p4
	}
	for _, c := range b {
		h = bits.RotateLeft32(h+uint32(c)*p5, 11) * p1
	}
	h = (h ^ h>>15) * p2
	h = (h ^ h>>13) * p3
	return h ^ h>>16
}
