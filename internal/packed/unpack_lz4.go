package packed

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"

	"github.com/pierrec/lz4/v4"
)

// The library's reader takes two buffers of the block size that a frame declares, which is 4 MiB
// for each batch of franz-go. So we read the frame here, and decompress its blocks straight into the
// result. Its numbers are little-endian, and its flags say which fields in brackets it has.
//
//	| magic u32 | flags u8 | block size u8 | [size u64] | checksum u8 | blocks … | 0 u32 | [checksum u32] |
//
//	a block: | length u32 | bytes | [checksum u32] |
//
// We skip these checksums, because the batch's own has covered the same data.
const (
	lz4Magic     = "\x04\x22\x4d\x18"
	lz4HeadBytes = 7

	lz4Version       = 0x40
	lz4Independent   = 0x20 // no block refers to an earlier one
	lz4BlockChecksum = 0x10
	lz4Size          = 0x08
	lz4Checksum      = 0x04
	lz4Options       = lz4Independent | lz4BlockChecksum | lz4Size | lz4Checksum

	lz4Uncompressed = 1 << 31 // in a block's length
)

func unpackLZ4(dst, data []byte) (_ []byte, err error) {
	for len(data) > 0 && err == nil {
		dst, data, err = unpackLZ4Frame(dst, data)
	}
	return dst, err
}

func unpackLZ4Frame(dst, data []byte) (_, rest []byte, err error) {
	if len(data) < lz4HeadBytes || !bytes.HasPrefix(data, []byte(lz4Magic)) || data[4]&^lz4Options != lz4Version {
		return nil, nil, errors.New("lz4: bad frame header")
	}
	optional := func(flag byte, size int) int {
		if data[4]&flag == 0 {
			return 0
		}
		return size
	}
	for at := lz4HeadBytes + optional(lz4Size, 8); at+4 <= len(data); {
		length := binary.LittleEndian.Uint32(data[at:])
		at += 4
		size := int(length &^ lz4Uncompressed)
		if length == 0 {
			size = optional(lz4Checksum, 4)
		}
		switch {
		case size > len(data)-at:
			err = io.ErrUnexpectedEOF
		case length == 0:
			return dst, data[at+size:], nil
		case length&lz4Uncompressed != 0:
			dst, err = unpackPlain(dst, data[at:at+size])
		default:
			dst, err = unpackLZ4Block(dst, data[at:at+size])
		}
		if err != nil {
			return nil, nil, err
		}
		at += size + optional(lz4BlockChecksum, 4)
	}
	return nil, nil, io.ErrUnexpectedEOF
}

func unpackLZ4Block(dst, block []byte) ([]byte, error) {
	room := dst[len(dst):cap(dst)]
	n, err := lz4.UncompressBlockWithDict(block, room, dst)
	switch {
	case err == nil:
		return dst[:len(dst)+n], nil
	case lz4BlockBytes(block) > int64(len(room)): // the library has one error for both causes
		return nil, errUnpackFull
	}
	return nil, err
}

// lz4BlockBytes adds up the lengths in a block, as far as it is whole. Each sequence has a token
// with two lengths, its literals, and then a match's distance unless it is the last.
func lz4BlockBytes(block []byte) (size int64) {
	const matchBytesMin = 4
	length := func(nibble byte) int64 {
		n := int64(nibble)
		for more := nibble == 15; more && len(block) > 0; block = block[1:] {
			n += int64(block[0])
			more = block[0] == 255
		}
		return n
	}
	for len(block) > 0 {
		token := block[0]
		block = block[1:]
		literals := length(token >> 4)
		if literals+2 > int64(len(block)) {
			return size + min(literals, int64(len(block)))
		}
		block = block[literals+2:]
		size += literals + matchBytesMin + length(token&15)
	}
	return size
}
