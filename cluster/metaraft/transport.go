package metaraft

import (
	"context"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/cluster/identity"
	"github.com/millrace/millrace/replication/protocol"
)

// Network connects a Raft to the other nodes.
type Network interface {
	// Raft returns the connections for a new raft instance, once the previous one has
	// stopped. Its addresses are node ids.
	Raft() raft.StreamLayer
	// Ask sends a request to a linked node.
	Ask(ctx context.Context, node protocol.NodeID, method uint16, body []byte) (status uint16, answer []byte, err error)
}

const (
	connectionsPerNode = 3
	// appendsInFlight turns raft's pipeline off. After a refused or failed append, the library stops
	// reading the pipeline's answers, and its sender can block forever. The follower then gets
	// heartbeats but no entries until the next election. Appends are still batched.
	appendsInFlight = 1
	// rpcTimeout bounds one call of raft to another node.
	rpcTimeout = 3 * time.Second
	// appendBytesMax takes a third of that time at 8 Mbit/s.
	appendBytesMax = 1 << 20
	// linkTimeout bounds one wait for a link. The calls of a deposed leader linger that long.
	linkTimeout = time.Minute
)

func (r *Raft) newTransport(quit <-chan struct{}) raft.Transport {
	if r.config.Network == nil {
		_, t := raft.NewInmemTransport(raft.ServerAddress(r.config.Node))
		return t
	}
	t := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: namedLayer{r.config.Network.Raft(), r.config.Node}, MaxPool: connectionsPerNode, Timeout: rpcTimeout, Logger: r.raftLogger(),
		MaxRPCsInFlight: appendsInFlight,
	})
	go func() { // raft itself would first wait for all calls, even those to dead machines
		<-quit
		_ = t.Close()
	}()
	return waitingTransport{t, r.config.Presence, quit}
}

// waitingTransport holds the leader's calls to a node until its link is back. After failed
// calls raft backs off for up to 10 s, which would delay the start of a returning node as long.
type waitingTransport struct {
	*raft.NetworkTransport
	presence *identity.Presence
	quit     <-chan struct{}
}

func (t waitingTransport) AppendEntries(
	id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	t.presence.AwaitLink(protocol.NodeID(id), linkTimeout, t.quit)
	return appendInParts(args, resp, func(part *raft.AppendEntriesRequest) error {
		return t.NetworkTransport.AppendEntries(id, target, part, resp)
	})
}

// appendInParts sends entries in requests of at most appendBytesMax, or of one entry. Raft bounds a request only by the
// count of its entries, and a returning follower on a slow link would never get a large one within rpcTimeout.
// resp is the answer to the last part that was sent.
func appendInParts(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, send func(*raft.AppendEntriesRequest) error) error {
	part := *args
	for rest := args.Entries; ; {
		count, bytes := 0, 0
		for count < len(rest) && (count == 0 || bytes+len(rest[count].Data) <= appendBytesMax) {
			bytes += len(rest[count].Data)
			count++
		}
		part.Entries = rest[:count]
		part.LeaderCommitIndex = args.LeaderCommitIndex
		if rest = rest[count:]; len(rest) > 0 { // the follower must not commit its own entries beyond this part
			part.LeaderCommitIndex = min(args.LeaderCommitIndex, rest[0].Index-1)
		}
		if err := send(&part); err != nil || !resp.Success || len(rest) == 0 {
			return err
		}
		last := part.Entries[count-1]
		part.PrevLogEntry = last.Index
		part.PrevLogTerm = last.Term
		*resp = raft.AppendEntriesResponse{}
	}
}

// namedLayer reports the node's id as its local address.
type namedLayer struct {
	raft.StreamLayer
	node protocol.NodeID
}

func (n namedLayer) Addr() net.Addr { return nodeAddr(n.node) }

type nodeAddr protocol.NodeID

func (nodeAddr) Network() string  { return "millrace" }
func (a nodeAddr) String() string { return string(a) }
