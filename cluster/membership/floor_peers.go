package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/metaraft"
)

// An empty node, or one whose data directory has an old format, must learn from its peers whether their cluster is at
// catalog.Floor. It must do so before it asks for admission, or an old cluster would gain a voter that never serves.
//
// A node of this release reports its cluster's version in its introduction. A node of 0.10 does not, and names it only
// when it refuses a node as too old. So this node asks to join as release 0.1, and reads the refusal. A cluster that still
// uses 0.1's metadata would admit it, so the request also poses as a member, which makes that cluster refuse an unknown name.

// probeEvery limits the questions to an earlier release, because each makes its leader write to the log.
const probeEvery = time.Second

// refusalHolds is how long a start reports an old cluster after it has last met one.
const refusalHolds = probeEvery + 2*enterRound

// ErrLinkVersion is what a Network returns for a peer that knows none of the link's versions.
var ErrLinkVersion = errors.New("the peer speaks no common version of the link")

// errOldCluster means that this node can't work with the cluster at an address.
var errOldCluster = fmt.Errorf("it is from before release %[1]s, and can't be upgraded to this release node by node; "+
	"either upgrade all its nodes to %[1]s first, or stop them all and start them with this release", catalog.ReleaseOf(catalog.Floor))

var errUnknownVersion = fmt.Errorf("%w: its cluster has not told its version yet", metaraft.ErrUnavailable)

// floorCheck is what a starting node knows about its cluster's version, apart from the catalog.
type floorCheck struct {
	// reached is set once the data directory or a member has shown that the cluster is at the floor.
	reached atomic.Bool
	last    atomic.Pointer[probeResult] // nil before the first probe
}

type probeResult struct {
	at      time.Time
	cluster string
	err     error
}

// recentRefusal returns an errOldCluster if the node has lately met such a cluster, and otherwise nil.
func (f *floorCheck) recentRefusal() error {
	if last := f.last.Load(); last != nil && errors.Is(last.err, errOldCluster) && time.Since(last.at) < refusalHolds {
		return last.err
	}
	return nil
}

// needsNoProof reports whether every node that would admit this one is at the floor. A node without a cluster checks each
// that it asks, because its addresses may lead to several.
func (p *peers) needsNoProof() bool { return p.atFloor() && p.Identity.Get().Cluster != "" }

// checkFloorAt returns nil if this node may ask the node at addr for a change of the metadata.
func (p *peers) checkFloorAt(ctx context.Context, addr string) error {
	if p.needsNoProof() {
		return nil
	}
	return p.checkFloor(ctx, p.hello(ctx, addr))
}

// checkFloor judges the answer to a hello. It returns an errOldCluster for a node of an earlier release whose cluster
// is below the floor. It returns another error if there is no answer, or if it can't tell yet.
func (p *peers) checkFloor(ctx context.Context, a answer) error {
	switch {
	case p.needsNoProof():
		return nil
	case !a.isOfEarlierRelease():
		return a.err
	}
	last := p.floor.last.Load()
	if last != nil && last.cluster == a.from.Cluster && time.Since(last.at) < probeEvery {
		return last.err
	}
	if last == nil { // without a quorum there, the probe takes its whole timeout
		p.Waiting(fmt.Sprintf("it asks the node at %s, which runs an earlier release, for its cluster's version", a.address))
	}
	err := p.probe(ctx, a)
	if err == nil {
		p.floor.reached.Store(true)
	} else if errors.Is(err, errOldCluster) {
		err = fmt.Errorf("this node stays out of the cluster at %s: %w", a.address, err)
	}
	p.floor.last.Store(&probeResult{at: time.Now(), cluster: a.from.Cluster, err: err})
	return err
}

// isOfEarlierRelease reports whether a hello has met a cluster's node of 0.10 or earlier.
func (a answer) isOfEarlierRelease() bool {
	return errors.Is(a.err, ErrLinkVersion) || a.err == nil && a.from.Cluster != "" && a.from.Agreed == 0
}

// probe returns nil if a node of an earlier release proves that its cluster is at the floor.
func (p *peers) probe(ctx context.Context, a answer) error {
	if a.err != nil {
		return errOldCluster
	}
	err := errUnknownVersion
	joining := p.Identity.Get().Joining
	if mayAnswer := joining || a.from.Leader != ""; a.from.Member && mayAnswer { // 0.10 names its leader, and can't answer without one
		q := p.asking(a.address, question{Ask: askJoin})
		q.Me.Cluster = a.from.Cluster
		q.Join = &catalog.PutNode{ID: q.Me.Node, Disk: q.Me.Disk, Endpoints: withoutKafka(p.Endpoints), Version: catalog.ReleaseOf(0)}
		_, err = p.exchange(ctx, metaraft.CallTimeout, a.address, q)
	}
	answered := err == nil || errors.Is(err, metaraft.ErrRemoved)
	switch {
	case answered && versionNamedIn(err) >= catalog.Floor:
		return nil
	case answered:
		return errOldCluster
	case !joining: // its own directory is from before the floor
		return fmt.Errorf("%w; if it has been upgraded to %s already, restore its quorum, for example by starting this node with that release",
			errOldCluster, catalog.ReleaseOf(catalog.Floor))
	}
	return err
}

// versionNamedIn reads the cluster's version from a refusal by catalog.State.CheckNode. Any other text gives the oldest one.
func versionNamedIn(refusal error) int {
	_, rest, _ := strings.Cut(fmt.Sprint(refusal), "this cluster uses version ")
	release, _, _ := strings.Cut(rest, ",")
	return catalog.KnownBy(release)
}

// oldCluster returns an errOldCluster if a round of hellos has met such a cluster, and otherwise nil.
func (p *peers) oldCluster(ctx context.Context, round answers) error {
	earlier := slices.DeleteFunc(round.earlier, p.isFormerMember)
	if len(earlier) == 0 {
		return nil
	}
	best := earlier[0]
	for _, a := range earlier {
		if a.from.Member && (!best.from.Member || a.from.Leader != "") { // only a member with a leader can answer the probe
			best = a
		}
	}
	if err := p.checkFloor(ctx, best); errors.Is(err, errOldCluster) {
		return err
	}
	return nil
}

// isFormerMember reports whether this node's address book lacks the node that has answered. A removed node may still
// run an old release at an address of the join list, and must not hold up the members.
func (p *peers) isFormerMember(a answer) bool {
	listed := p.Addresses.Address(a.from.Node) != "" || slices.Contains(p.Addresses.All(), a.address)
	return !listed && !p.Identity.Get().Joining
}
