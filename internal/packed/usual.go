package packed

import (
	"bytes"
	"encoding/binary"

	"github.com/klauspost/compress/zstd"

	"github.com/millrace/millrace/segstore/chunk"
)

// isUsual reports whether data, which Unpack has turned into records, has a form that all of Kafka's
// clients read. Unpack accepts more, because any form will do for a batch that is converted. But a
// consumer that can't decompress a stored batch stops at it for ever.
//
// These functions rely on Unpack to have checked the lengths.
func isUsual(codec chunk.Compression, data, records []byte) bool {
	switch codec {
	case chunk.CompressionGzip:
		return isUsualGzip(data, records)
	case chunk.CompressionSnappy:
		return isUsualSnappy(data)
	case chunk.CompressionLZ4:
		return isUsualLZ4(data, records)
	case chunk.CompressionZstd:
		return isUsualZstd(data)
	}
	return true
}

// isUsualGzip wants one member, because some clients read only the first. A member ends in its own
// size. If the last has all records, any other is empty, and ends in a checksum and a size of 0.
func isUsualGzip(data, records []byte) bool {
	const afterEmptyMember = "\x00\x00\x00\x00\x00\x00\x00\x00\x1f\x8b"
	lastSize := binary.LittleEndian.Uint32(data[len(data)-4:])
	return int(lastSize) == len(records) && !bytes.Contains(data, []byte(afterEmptyMember))
}

// isUsualSnappy wants one block, or xerial's head of version 1 once and then blocks.
func isUsualSnappy(data []byte) bool {
	if !bytes.HasPrefix(data, []byte(xerialMagic)) {
		return isUsualSnappyBlock(data)
	}
	data, ok := bytes.CutPrefix(data, []byte(xerialMagic+"\x00\x00\x00\x01\x00\x00\x00\x01"))
	for ok && len(data) > 0 {
		if bytes.HasPrefix(data, []byte(xerialMagic)) {
			return false
		}
		end := 4 + int(binary.BigEndian.Uint32(data))
		ok = isUsualSnappyBlock(data[4:end])
		data = data[end:]
	}
	return ok
}

// isUsualSnappyBlock looks for the extension of S2, whose decoder Unpack uses: a copy with the distance
// 0 repeats the last distance. The low bits of each element's first byte tell its kind:
//
//	0  literals; the other bits are their number less 1, or from 60 on say how many bytes hold that
//	1  a copy with a distance of 11 bits: the three high bits, and the next byte
//	2  a copy with a distance of 2 bytes
//	3  a copy with a distance of 4 bytes
func isUsualSnappyBlock(block []byte) bool {
	size, at := binary.Uvarint(block)
	for at < len(block) {
		switch tag := block[at]; tag & 3 {
		case 0:
			literals := int(tag >> 2)
			if width := literals - 59; width > 0 {
				var number [4]byte
				copy(number[:width], block[at+1:])
				literals = int(binary.LittleEndian.Uint32(number[:]))
				at += width
			}
			at += 2 + literals
		case 1:
			if tag>>5 == 0 && block[at+1] == 0 {
				return false
			}
			at += 2
		case 2:
			at += 3
		default:
			at += 5
		}
	}
	return size > 0
}

// zstdWindowBytesUsual is the largest window that the reference decoder accepts by default.
const zstdWindowBytesUsual = 1 << 27

// isUsualZstd wants one frame, because some clients read only the first, or take its size for that of
// all. Each block begins with three bytes: whether it is the last in 1 bit, its kind in 2, and its size.
func isUsualZstd(data []byte) bool {
	const blockHeadBytes, repeatedByte, checksumBytes = 3, 1, 4
	var h zstd.Header
	if h.Decode(data) != nil || h.Skippable || h.DictionaryID != 0 || h.WindowSize > zstdWindowBytesUsual {
		return false
	}
	at := h.HeaderSize
	for last := false; !last && at+blockHeadBytes <= len(data); {
		head := int(data[at]) | int(data[at+1])<<8 | int(data[at+2])<<16
		last = head&1 != 0
		size := head >> 3
		if head>>1&3 == repeatedByte {
			size = 1
		}
		at += blockHeadBytes + size
	}
	if h.HasCheckSum {
		at += checksumBytes
	}
	return at == len(data)
}
