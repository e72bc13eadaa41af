package protocol

import "github.com/millrace/millrace/segstore/chunk"

// Leaderships is a digest of a set of streams, each with the epoch in which one node leads it. It is the sum of their
// hashes, so it follows each change in constant time. The zero value stands for the empty set.
//
// Nodes compare these digests (rule F14 in replication/PROTOCOL.md), so the hash must never change.
type Leaderships uint64

// With adds a stream, or removes it if sign is -1.
func (d Leaderships) With(stream chunk.Incarnation, epoch chunk.Epoch, sign int) Leaderships {
	return d + Leaderships(sign)*Leaderships(splitMix(splitMix(uint64(stream))+uint64(epoch)))
}

// splitMix is the output function of SplitMix64.
func splitMix(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
