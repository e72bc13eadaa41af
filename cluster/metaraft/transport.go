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
	return t.NetworkTransport.AppendEntries(id, target, args, resp)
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
