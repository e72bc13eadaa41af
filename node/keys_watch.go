package node

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication/link"
	"github.com/millrace/millrace/replication/protocol"
)

// keysCheckEvery is the time between two checks. Each costs one handshake while all is well.
const keysCheckEvery = 2 * time.Second

// keyWatch finds faults of the keys before a restart does. An open link outlives a change of the
// keys, so only a new handshake shows whether two nodes still accept each other.
type keyWatch struct {
	report atomic.Pointer[admin.Keys]
}

// health returns the state of the node's keys and certificates. It never waits for the disk.
func (w *keyWatch) health() admin.Keys {
	if r := w.report.Load(); r != nil {
		return *r
	}
	return admin.Keys{}
}

// watchKeys checks the keys until ctx ends.
func (n *Node) watchKeys(ctx context.Context) {
	if n.certificates == nil && n.network.keys == nil {
		return
	}
	var shakes handshakes
	for running := true; running; running = wait.Sleep(ctx, keysCheckEvery) {
		report := admin.JudgeCertificates(n.describeKeys(), time.Now())
		if n.certificates != nil {
			report.Unloadable = n.certificates.status().Error
		}
		if keys := n.network.keys; keys != nil {
			report.Unloadable = cmp.Or(report.Unloadable, admin.ErrorText(keys.rejected()))
			report.Secrets, report.Authorities = keys.accepted()
			report.Mismatched = shakes.round(ctx, n.otherMembers(), n.network.shakeHands)
		}
		n.keys.report.Store(&report)
	}
}

func (n *Node) otherMembers() (others []protocol.NodeID) {
	for member := range n.cluster.View().Nodes() {
		if member.ID != n.cluster.Node() {
			others = append(others, member.ID)
		}
	}
	return others
}

// shakeHands makes a new connection to a node. An empty question changes nothing there.
func (n *network) shakeHands(ctx context.Context, node protocol.NodeID) error {
	addr, err := n.addressOf(node)
	if err == nil {
		_, err = n.mux.OneShotRPC(ctx, addr, nil)
	}
	return err
}

// handshakes tries the other nodes in turn, and remembers those with other keys.
type handshakes struct {
	turn       int
	mismatched map[protocol.NodeID]bool
}

// round tries the next node, and all that failed last time. It returns those with other keys.
func (h *handshakes) round(ctx context.Context, others []protocol.NodeID, shake func(context.Context, protocol.NodeID) error) (names []string) {
	ctx, cancel := context.WithTimeout(ctx, keysCheckEvery)
	defer cancel()
	var trying sync.WaitGroup
	var mu sync.Mutex // guards found
	found := map[protocol.NodeID]bool{}
	for i, node := range others {
		if i != h.turn%len(others) && !h.mismatched[node] {
			continue
		}
		trying.Go(func() {
			if err := shake(ctx, node); errors.Is(err, link.ErrUnproven) || errors.Is(err, link.ErrCertificate) || errors.Is(err, link.ErrCluster) {
				mu.Lock()
				defer mu.Unlock()
				found[node] = true
			}
		})
	}
	trying.Wait()
	h.turn++
	h.mismatched = found
	for _, node := range slices.Sorted(maps.Keys(found)) {
		names = append(names, string(node))
	}
	return names
}
