package membership

import (
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/replication/protocol"
)

const (
	// neighbourAgeMax is how long a node counts as present after a one-shot RPC or a response.
	neighbourAgeMax = 3 * time.Second
	// heardAgeMax is how long a second-hand address, one that a third node has passed on, is
	// kept. Every response repeats the live ones, and every one-shot RPC to a dead one delays a
	// round.
	heardAgeMax = 10 * time.Second
	// heardMax bounds the second-hand addresses, and neighboursMax the neighbours. The oldest
	// are dropped first.
	heardMax      = 64
	neighboursMax = 256
)

// neighbours are the nodes that this one has met by one-shot RPCs lately. They let a node without a
// catalog find the others.
type neighbours struct {
	mu    sync.Mutex // guards all below
	all   map[protocol.NodeID]neighbour
	heard map[string]time.Time // second-hand addresses, and when each was last heard
	// clustered has the neighbours whose latest introduction names a cluster. They don't expire.
	clustered map[protocol.NodeID]neighbour
	logged    time.Time // when a refusal was last logged
}

type neighbour struct {
	introduction
	seen time.Time
}

func (n *neighbours) init() {
	if n.all == nil {
		n.all = make(map[protocol.NodeID]neighbour)
		n.clustered = make(map[protocol.NodeID]neighbour)
	}
}

func (n *neighbours) met(who introduction) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.init()
	n.all[who.Node] = neighbour{who, time.Now()}
	delete(n.clustered, who.Node)
	if who.Cluster != "" {
		n.clustered[who.Node] = n.all[who.Node]
	}
	seen := func(x neighbour) time.Time { return x.seen }
	trim(n.all, neighbourAgeMax, neighboursMax, seen)
	trim(n.clustered, math.MaxInt64, neighboursMax, seen)
}

// noteCluster records that a caller has a cluster, without making it a neighbour to call; see invitation.go.
func (n *neighbours) noteCluster(who introduction) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.init()
	if _, known := n.clustered[who.Node]; !known && len(n.clustered) < neighboursMax {
		who.noInvitation = true
		n.clustered[who.Node] = neighbour{who, time.Now()}
	}
}

// inClusters returns the neighbours whose latest introduction names a cluster, sorted by name.
func (n *neighbours) inClusters() (list []introduction) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, x := range n.clustered {
		list = append(list, x.introduction)
	}
	slices.SortFunc(list, byNode)
	return list
}

// present returns the recent neighbours, sorted by name.
func (n *neighbours) present() []introduction {
	n.mu.Lock()
	defer n.mu.Unlock()
	var list []introduction
	for _, x := range n.all {
		if time.Since(x.seen) < neighbourAgeMax {
			list = append(list, x.introduction)
		}
	}
	slices.SortFunc(list, byNode)
	return list
}

func (n *neighbours) addresses() []string {
	var list []string
	for _, x := range n.present() {
		if x.Address != "" {
			list = append(list, x.Address)
		}
	}
	return list
}

// hear records second-hand addresses.
func (n *neighbours) hear(addresses []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.heard == nil {
		n.heard = make(map[string]time.Time)
	}
	for _, addr := range addresses {
		n.heard[addr] = time.Now()
	}
	trim(n.heard, heardAgeMax, heardMax, func(at time.Time) time.Time { return at })
}

// told returns the second-hand addresses.
func (n *neighbours) told() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	trim(n.heard, heardAgeMax, heardMax, func(at time.Time) time.Time { return at })
	return slices.Collect(maps.Keys(n.heard))
}

// trim deletes the entries older than ageMax, and then the oldest ones that exceed the count most.
func trim[K comparable, V any](m map[K]V, ageMax time.Duration, most int, seen func(V) time.Time) {
	maps.DeleteFunc(m, func(_ K, v V) bool { return time.Since(seen(v)) >= ageMax })
	if len(m) <= most {
		return
	}
	keys := slices.SortedFunc(maps.Keys(m), func(a, b K) int { return seen(m[a]).Compare(seen(m[b])) })
	for _, k := range keys[:len(m)-most] {
		delete(m, k)
	}
}

// mayLog limits how often other nodes can make this one log a refusal.
func (n *neighbours) mayLog() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if time.Since(n.logged) < reportEvery {
		return false
	}
	n.logged = time.Now()
	return true
}
