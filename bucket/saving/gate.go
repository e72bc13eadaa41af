package saving

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/cluster/catalog"
)

// gate decides whether this node may write to the bucket. It needs two things.
//
// The lease is an object that the cluster replaces in every interval, to show that it owns its
// folder. The catalog's record of it must have changed lately, while this process watched. A copy
// of a data directory has a lease too, but one that its cluster did not just write.
//
// The node must also have found that lease through its own settings. The same URL may lead two
// nodes to different places, such as a folder that one of them has not mounted.
type gate struct {
	config *Config

	mu       sync.Mutex // guards the five fields below
	watching bool       // the catalog view has caught up, so later changes of the lease are real renewals
	began    time.Time  // when the process started, and then when watching did
	cluster  string
	held     catalog.Lease
	renewed  time.Time // when held changed; zero if that was before watching

	finding chan struct{} // its one slot guards found
	found   leaseLookup
}

// leaseLookup is the result of looking for the lease in the store.
type leaseLookup struct {
	cluster string
	until   time.Time
	err     error
}

var (
	errOff     = errors.New("the cluster has no bucket")
	errNoLease = errors.New("uploads wait until the cluster has confirmed that it still owns its folder in the bucket")
	// ErrStarting means that the first lease may still come.
	ErrStarting = fmt.Errorf("%w; it first checks that no clone of it writes to the same bucket", errNoLease)
)

func newGate(c *Config) *gate {
	return &gate{config: c, began: time.Now(), finding: make(chan struct{}, 1)}
}

// watch starts to track the lease. It must be called once the view has been current.
func (g *gate) watch() {
	g.look()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.watching = true
	g.began = time.Now()
}

// firstLeaseWaitMax bounds how long a trim or a deletion waits for the process's first lease, so that the messages
// can be saved first. It is enough at the default interval. The wait is bounded because the operator may need to free
// a disk.
const firstLeaseWaitMax = 2 * time.Minute

// starting reports whether the process still expects its first lease, which takes up to one and a half intervals.
func (g *gate) starting(b *catalog.Bucket) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return time.Since(g.began) < min(2*millis(b.IntervalMillis), firstLeaseWaitMax)
}

// look returns the catalog's record, and when this process saw its lease renewed.
func (g *gate) look() (*catalog.Bucket, time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	b := g.config.Metadata.View().Bucket()
	if b != nil && (b.Cluster != g.cluster || b.Held != g.held) {
		g.cluster = b.Cluster
		g.held = b.Held
		g.renewed = time.Time{}
		if g.watching && b.Held.Random != 0 {
			g.renewed = time.Now()
		}
	}
	return b, g.renewed
}

// fresh checks that the lease was renewed recently. It makes no request to the store.
func (g *gate) fresh() (*catalog.Bucket, error) {
	b, renewed := g.look()
	switch {
	case b == nil:
		return nil, errOff
	case b.WhyNotSaving() != "":
		return nil, fmt.Errorf("uploads are halted: %s", b.WhyNotSaving())
	case b.URL != g.config.URL:
		return nil, fmt.Errorf("the cluster uploads to %s, and bucket.url of this node is %q", b.URL, g.config.URL)
	case renewed.IsZero() && g.starting(b):
		return nil, ErrStarting
	case renewed.IsZero() || time.Since(renewed) >= millis(b.FreshMillis()):
		return nil, errNoLease
	}
	return b, nil
}

// permit returns the catalog's record if this node may write to a cluster's folder now.
func (g *gate) permit(ctx context.Context, cluster string) (*catalog.Bucket, error) {
	select {
	case g.finding <- struct{}{}:
		defer func() { <-g.finding }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	b, err := g.fresh()
	if err != nil {
		return nil, err
	}
	if began := time.Now(); g.found.cluster != b.Cluster || !began.Before(g.found.until) {
		err := g.find(ctx, b)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		g.found = leaseLookup{b.Cluster, began.Add(millis(b.IntervalMillis)), err}
		if err != nil {
			g.found.until = time.Now().Add(g.config.tick())
		}
	}
	if g.found.err != nil {
		return nil, g.found.err
	}
	if b, err = g.fresh(); err == nil && b.Cluster != cluster {
		return nil, errOff
	}
	return b, err
}

// findAttempts bounds the lists of a node that is slower than the leases change.
const findAttempts = 3

// find blames the store only if the catalog's leases have stayed the same during a list.
func (g *gate) find(ctx context.Context, before *catalog.Bucket) error {
	for range findAttempts {
		listed, err := listLeases(ctx, g.config.folder(before))
		if err != nil || layout.JudgeLeases(before, listed) == "" {
			return err
		}
		view, err := g.config.current(ctx)
		after := view.Bucket()
		switch {
		case err != nil:
			return err
		case after == nil || after.Cluster != before.Cluster || after.Held.Random == 0:
			return errNoLease
		case layout.JudgeLeases(after, listed) == "":
			return nil
		case after.Ref() == before.Ref():
			return fmt.Errorf("this node does not find the cluster's claim at %s; all nodes must reach the same store", before.URL)
		}
		before = after
	}
	return errNoLease
}

// FindLease checks that this node reaches the store in which its cluster holds a lease, if there is one.
func (s *Service) FindLease(ctx context.Context) error {
	switch b := s.config.Metadata.View().Bucket(); {
	case b == nil:
		return s.config.checkNesting(ctx)
	case b.Halt != "" || b.Held.Random == 0:
		return nil
	case b.URL != s.config.URL:
		_, err := s.gate.fresh()
		return err
	default:
		return s.gate.find(ctx, b)
	}
}
