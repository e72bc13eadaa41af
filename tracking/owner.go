package tracking

import (
	"encoding/binary"

	"github.com/millrace/millrace/segstore/chunk"
)

// An Instance identifies one run of a named publisher, across its reconnects. The client draws it at random.
// The instance that last declared a name is the name's owner (rule F4 in replication/PROTOCOL.md).
type Instance uint64

const (
	// NoInstance is the owner of a name that no instance has declared.
	NoInstance Instance = 0
	// OtherClient stands for any client that sends no instance.
	OtherClient Instance = 1
)

// A Claim asks to make Instance the owner of a publisher name. It names the owner that it Replaces,
// so a claim that a frozen node has delayed can't undo a later one.
type Claim struct{ Instance, Replaces Instance }

// Against returns the owner after the claim.
func (c Claim) Against(owner Instance) Instance {
	switch {
	case c.Instance == OtherClient && owner == NoInstance:
		return NoInstance // there is nobody to fence
	case c.Instance == OtherClient, owner == NoInstance, owner == c.Replaces:
		return c.Instance
	}
	return owner
}

// Owner returns the instance that last declared a publisher name.
func (s *State) Owner(name string) Instance {
	if e := s.owners.byRef[name]; e != nil {
		return e.value
	}
	return NoInstance
}

// EncodeOwner returns the payload of a delta that records an owner. It needs data format 6.
//
//	+----+-----+-----------+----------+
//	| 05 | len | reference | instance |
//	+----+-----+-----------+----------+
func EncodeOwner(name string, owner Instance) []byte {
	return binary.AppendUvarint(appendRef([]byte{tagOwnerSet}, name), uint64(owner))
}

func (s *State) setOwner(name []byte, lsn chunk.LSN, owner Instance) {
	e := s.owners.find(name)
	if e == nil {
		e = s.owners.add(string(name), uint64(lsn), 0)
	} else {
		s.owners.move(e, uint64(lsn), 0)
	}
	e.value = owner
	s.trimPublishers()
}

// appendOwner appends an owner as snapshots and checkpoints hold it: len, reference, LSN, instance.
func appendOwner(dst []byte, e *entry[Instance]) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(appendRef(dst, e.ref), e.major), uint64(e.value))
}

// loadOwner adds the next owner of a snapshot or checkpoint.
func loadOwner(owners *table[Instance], name []byte, lsn chunk.LSN, owner Instance) error {
	if owners.find(name) != nil {
		return malformed("the owner of %q twice", name)
	}
	e := owners.add(string(name), uint64(lsn), 0)
	e.value = owner
	return ordered(owners, e)
}
