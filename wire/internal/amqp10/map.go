package amqp10

import (
	"encoding/binary"
	"math"
)

// MapHeadBytes is what BeginMap appends: a descriptor, a type code, a size and a count.
const MapHeadBytes = 3 + 1 + 4 + 4

// BeginMap begins a section that is a map. Its pairs follow from start on.
func BeginMap(dst []byte, section byte) (_ []byte, start int) {
	dst = append(dst, Described, SmallUlong, section, Map|Wide, 0, 0, 0, 0, 0, 0, 0, 0)
	return dst, len(dst)
}

// EndMap fills in the size and the count, in the short form if they fit.
func EndMap(dst []byte, start, pairs int) []byte {
	size := len(dst) - start
	if size < math.MaxUint8 {
		return append(append(dst[:start-9], Map, byte(size+1), byte(2*pairs)), dst[start:]...)
	}
	binary.BigEndian.PutUint32(dst[start-8:], uint32(size+4))
	binary.BigEndian.PutUint32(dst[start-4:], uint32(2*pairs))
	return dst
}
