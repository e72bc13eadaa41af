package metaraft

import (
	"context"
	"net"
	"time"

	"github.com/hashicorp/go-hclog"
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
	// rpcTimeout bounds one call of raft to another node, apart from the time for its bytes (scalingConn).
	rpcTimeout = 3 * time.Second
	// appendBytesMax bounds what a follower holds of one request, and what a broken connection makes the leader resend.
	appendBytesMax = 1 << 20
	// linkTimeout bounds one wait for a link. The calls of a deposed leader linger that long.
	linkTimeout = time.Minute
)

func (r *Raft) newTransport(quit <-chan struct{}) raft.Transport {
	if r.config.Network == nil {
		_, t := raft.NewInmemTransport(raft.ServerAddress(r.config.Node))
		return t
	}
	t := newNetworkTransport(r.config.Network.Raft(), r.config.Node, r.raftLogger())
	go func() { // raft itself would first wait for all calls, even those to dead machines
		<-quit
		_ = t.Close()
	}()
	return waitingTransport{t, r.config.Presence, quit}
}

func newNetworkTransport(layer raft.StreamLayer, node protocol.NodeID, log hclog.Logger) *raft.NetworkTransport {
	return raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: namedLayer{scalingLayer{layer}, node}, MaxPool: connectionsPerNode, Timeout: rpcTimeout, Logger: log, MaxRPCsInFlight: appendsInFlight,
	})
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
// count of its entries, so a returning follower could get hundreds of megabytes in one.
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

// scalingLayer dials scalingConns.
type scalingLayer struct{ raft.StreamLayer }

func (l scalingLayer) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	c, err := l.StreamLayer.Dial(to, timeout)
	if err != nil {
		return nil, err
	}
	return &scalingConn{Conn: c}, nil
}

// scalingConn extends a call's deadline with each byte that it sends, at the rate that raft allows a snapshot. Raft gives
// an append a fixed time, but one entry may have megabytes. A follower behind a slow link would never get that entry,
// and would wait for the next snapshot. One goroutine uses a connection at a time.
type scalingConn struct {
	net.Conn
	deadline time.Time
}

func (c *scalingConn) SetDeadline(t time.Time) error {
	c.deadline = t
	return c.Conn.SetDeadline(t)
}

func (c *scalingConn) Write(b []byte) (int, error) {
	if !c.deadline.IsZero() {
		if err := c.SetDeadline(c.deadline.Add(rpcTimeout * time.Duration(len(b)) / raft.DefaultTimeoutScale)); err != nil {
			return 0, err
		}
	}
	return c.Conn.Write(b)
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
