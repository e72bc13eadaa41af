package catalog

import "github.com/millrace/millrace/replication/protocol"

// Found is what a node's disk says about its replica of a stream.
type Found struct {
	Files bool
	// Remembered means that the node's journal lists the replica, with Registration. That
	// numbers the replica's entry in the catalog, and rises after a loss of data.
	Remembered   bool
	Registration protocol.Registration
	// Forgotten means that the replica's promises were lost with a journal. It requests a new registration
	// itself, because the one in the catalog may predate the loss.
	Forgotten bool
}

// Residence is the way in which a node starts its replica.
type Residence int

const (
	OpenFiles Residence = iota // open the existing files
	MakeEmpty                  // an original replica that was never created: start empty
	JoinEmpty                  // a newly registered replica: start empty, with a promise (D1)
	EnterAnew                  // acknowledged data is lost: request a new registration first
	LostAlone                  // the only voter has lost acknowledged data: an operator must decide
)

// Residence decides how a node starts its replica. Only a replica that never existed may
// start empty under its original registration. One that has lost acknowledged data must be
// non-voting (rule D1 in replication/PROTOCOL.md).
func (s *Stream) Residence(node protocol.NodeID, f Found) Residence {
	entry, _ := s.Replica(node)
	switch {
	case f.Files:
		return OpenFiles
	case f.Remembered && entry.Registration <= f.Registration, entry.Registration > 0 && !entry.NonVoting:
		if entry.Voter && len(s.Voters()) == 1 {
			return LostAlone
		}
		return EnterAnew
	case entry.Registration == 0:
		return MakeEmpty
	}
	return JoinEmpty
}

// Entry is how the catalog's registration relates to a running replica.
type Entry int

const (
	EntryKnown   Entry = iota
	EntryIsNew         // it may be registered again: offer the registration and the promise
	EntryOfOther       // the catalog counts a registration that it never had: request a new one
)

// Entry compares the catalog's registration with the one in the node's journal.
func (s *Stream) Entry(node protocol.NodeID, f Found) Entry {
	entry, _ := s.Replica(node)
	asks := f.Forgotten || f.Registration == protocol.Unregistered // the replica knows which one is new
	switch {
	case entry.NonVoting && (asks || entry.Registration > f.Registration):
		return EntryIsNew
	case asks, entry.Registration <= f.Registration:
		return EntryKnown
	}
	return EntryOfOther
}
