package gossip

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/millrace/millrace/internal/disks"
	"github.com/millrace/millrace/replication/protocol"
)

// readingAgeMax is how long a clock reading is used: many times the ping interval.
const readingAgeMax = 30 * time.Second

// nodeMeta travels with a node's name. Memberlist panics if it exceeds 512 bytes.
type nodeMeta struct {
	Address string `json:"a"` // for raft and links
	Disk    string `json:"d"`
	Low     bool   `json:"l,omitempty"` // the node has stopped its publishers
	// Troubles is the rest of the disk's state.
	Troubles disks.State `json:"t,omitempty"`
}

func (m nodeMeta) state() disks.State {
	if m.Low {
		return m.Troubles | disks.Full
	}
	return m.Troubles
}

// observe records what a node says about itself, or that it is dead.
func (g *Gossip) observe(n *memberlist.Node) {
	node := protocol.NodeID(n.Name)
	var m nodeMeta
	if n.State != memberlist.StateAlive {
		g.local.Presence.Suspect(node)
		m.Troubles = disks.Unknown
	} else if json.Unmarshal(n.Meta, &m) != nil || m.Disk == "" || !g.local.Addresses.Announce(node, m.Disk, m.Address) {
		return
	}
	if node != g.local.Node {
		g.observeDisk(node, m.state())
	}
}

// aliveCopies returns what each living member last said about itself.
func (g *Gossip) aliveCopies() []*memberlist.Node {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Collect(maps.Values(g.alive))
}

// clockReading is another node's wall time, and this node's monotonic time at that moment.
type clockReading struct{ wall, at time.Time }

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
	n.State = state
	n.Meta = bytes.Clone(n.Meta)
	d.g.mu.Lock()
	if state == memberlist.StateAlive {
		d.g.alive[n.Name] = &n
	} else {
		delete(d.g.alive, n.Name)
	}
	d.g.mu.Unlock()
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
	own := d.g.Disks()[d.g.local.Node]
	text, err := json.Marshal(nodeMeta{Address: d.g.local.Address, Disk: d.g.disk, Low: own.Is(disks.Full), Troubles: own &^ disks.Full})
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
		return
	}
	wall := time.UnixMilli(int64(binary.BigEndian.Uint64(payload))).Add(rtt / 2)
	d.g.mu.Lock()
	defer d.g.mu.Unlock()
	d.g.clocks[protocol.NodeID(other.Name)] = clockReading{wall, time.Now()}
}
