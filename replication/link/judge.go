package link

import (
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// StreamView is this node's view of a stream and of the sender of one of its frames.
type StreamView struct {
	// Known is set if the metadata has the stream.
	Known bool
	// Replica is set if the sender has a replica of it.
	Replica bool
	// Epoch is the newest epoch that the metadata has issued or this node's replica has
	// accepted. Leader is its leader, or "" if that is not known yet.
	Epoch  chunk.Epoch
	Leader protocol.NodeID
	// Leads is the epoch in which this node leads the stream, 0 if it does not.
	Leads chunk.Epoch
}

// Judge returns an error if the sender may not send this frame. Even an authenticated node
// must not push chunks for a stream that it does not lead.
func Judge(s StreamView, from protocol.NodeID, f *Frame) error {
	m := &f.Message
	switch leader := FromLeader(m.Kind); {
	case !s.Known:
		return ErrUnknownStream
	case !leader && !s.Replica:
		return ErrNotReplica
	case !leader && (s.Leads == 0 || m.Epoch != s.Leads):
		return ErrDirection
	case !leader:
		return nil
	case m.Epoch > s.Epoch:
		return ErrEpochAhead
	case m.Epoch < s.Epoch:
		// The protocol refuses these two, which tells a deposed leader to step down (rule A2 in
		// replication/PROTOCOL.md).
		if m.Kind == protocol.MsgHello || m.Kind == protocol.MsgCheck {
			return nil
		}
		return ErrNotLeader
	case s.Leader != "" && s.Leader != from:
		return ErrNotLeader
	case s.Leads == m.Epoch:
		return ErrNotLeader // this node leads that epoch, although the metadata may lag
	case s.Leader == "" && !s.Replica:
		return ErrNotReplica // a removed leader may finish its epoch, but cannot win a new one
	}
	return nil
}
