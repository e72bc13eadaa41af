package gossip

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"maps"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/millrace/millrace/replication/protocol"
)

const (
	// broadcastTimeout bounds the wait in Broadcast. Memberlist keeps sending afterwards.
	broadcastTimeout = time.Second
	// readingAgeMax is how long a clock reading is used: many times the ping interval.
	readingAgeMax = 30 * time.Second
)

// nodeMeta travels with a node's name. Memberlist panics if it exceeds 512 bytes.
type nodeMeta struct {
	Address string `json:"a"` // for raft and links
	Disk    string `json:"d"`
	Low     bool   `json:"l,omitempty"` // the node has stopped its publishers
}

// observe records what a node says about itself, or that it is dead.
func (g *Gossip) observe(n *memberlist.Node) {
	node := protocol.NodeID(n.Name)
	var m nodeMeta
	if n.State != memberlist.StateAlive {
		g.local.Presence.Suspect(node)
	} else if json.Unmarshal(n.Meta, &m) != nil || m.Disk == "" || !g.local.Addresses.Announce(node, m.Disk, m.Address) {
		return
	}
	if node != g.local.Node && g.SetLow(node, m.Low) && g.local.LowChanged != nil {
		g.local.LowChanged()
	}
}

// SetLow records whether a node is low on disk space. After a change for this node, call
// Broadcast.
func (g *Gossip) SetLow(node protocol.NodeID, low bool) (changed bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	changed = g.lowDisks[node] != low
	if low {
		g.lowDisks[node] = true
	} else {
		delete(g.lowDisks, node)
	}
	return changed
}

// Broadcast sends this node's state to the others. Call Listen first.
func (g *Gossip) Broadcast() { _ = g.list.UpdateNode(broadcastTimeout) }

// LowDisks returns the live nodes that are low on disk space. Leaders use it to stop
// publishers before a majority runs out of space.
func (g *Gossip) LowDisks() map[protocol.NodeID]bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return maps.Clone(g.lowDisks)
}

// reading is another node's wall time, and this node's monotonic time at that moment.
type reading struct{ wall, at time.Time }

// Clocks estimates the current time on each member that has answered a ping lately.
func (g *Gossip) Clocks() map[protocol.NodeID]time.Time {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := map[protocol.NodeID]time.Time{}
	for node, r := range g.clocks {
		age := time.Since(r.at)
		if _, member := g.local.View().Node(node); !member || age > readingAgeMax {
			delete(g.clocks, node)
			continue
		}
		now[node] = r.wall.Add(age)
	}
	return now
}

// delegate receives memberlist's callbacks.
type delegate struct{ g *Gossip }

func (delegate) NotifyMsg([]byte)                  {}
func (delegate) GetBroadcasts(_, _ int) [][]byte   { return nil }
func (delegate) LocalState(bool) []byte            { return nil }
func (delegate) MergeRemoteState([]byte, bool)     {}
func (d delegate) NotifyJoin(n *memberlist.Node)   { d.enqueue(*n, memberlist.StateAlive) }
func (d delegate) NotifyUpdate(n *memberlist.Node) { d.enqueue(*n, memberlist.StateAlive) }
func (d delegate) NotifyLeave(n *memberlist.Node)  { d.enqueue(*n, memberlist.StateDead) }

// enqueue runs under memberlist's lock, so it copies the node and does not block. It sets
// State because memberlist does not maintain that field.
func (d delegate) enqueue(n memberlist.Node, state memberlist.NodeStateType) {
	n.State, n.Meta = state, bytes.Clone(n.Meta)
	select {
	case d.g.events <- &n:
	default:
	}
}

func (d delegate) NotifyAlive(n *memberlist.Node) error {
	if n.Name == string(d.g.local.Node) {
		return nil
	}
	return d.g.local.Member(protocol.NodeID(n.Name))
}

func (d delegate) NotifyConflict(existing, other *memberlist.Node) {
	d.g.local.Log.Error("two nodes go by one name; give one of them another (node.name)", "node", existing.Name,
		"at", existing.Address(), "and", other.Address())
}

func (d delegate) NodeMeta(limit int) []byte {
	text, err := json.Marshal(nodeMeta{Address: d.g.local.Address, Disk: d.g.disk, Low: d.g.LowDisks()[d.g.local.Node]})
	if err != nil || len(text) > min(limit, memberlist.MetaMaxSize) {
		return nil // the catalog has the address too
	}
	return text
}

// AckPayload answers a ping with this node's clock: milliseconds since 1970 as u64.
func (d delegate) AckPayload() []byte {
	return binary.BigEndian.AppendUint64(nil, uint64(d.g.config.Wall().UnixMilli()))
}

func (d delegate) NotifyPingComplete(other *memberlist.Node, rtt time.Duration, payload []byte) {
	if len(payload) != 8 {
		return // an older node sends no clock
	}
	wall := time.UnixMilli(int64(binary.BigEndian.Uint64(payload))).Add(rtt / 2)
	d.g.mu.Lock()
	defer d.g.mu.Unlock()
	d.g.clocks[protocol.NodeID(other.Name)] = reading{wall, time.Now()}
}
