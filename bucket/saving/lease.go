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

// lease decides whether this node may write to the bucket. It needs two things.
//
// The claim is an object that the cluster replaces in every interval, to show that it owns its
// folder. The catalog's record of it must have changed lately, while this process watched. A copy
// of a data directory has a claim too, but one that its cluster did not just write.
//
// The node must also have found that claim through its own settings. The same URL may lead two
// nodes to different places, such as a folder that one of them has not mounted.
type lease struct {
	config *Config

	mu       sync.Mutex // guards the five fields below
	watching bool       // the catalog view has caught up, so later changes of the claim are real renewals
	began    time.Time  // when the process started, and then when watching did
	cluster  string
	held     catalog.Claim
	renewed  time.Time // when held changed; zero if that was before watching

	finding chan struct{} // its one slot guards found
	found   claimLookup
}

// claimLookup is the result of looking for the claim in the store.
type claimLookup struct {
	cluster string
	until   time.Time
	err     error
}

var (
	errOff     = errors.New("the cluster has no bucket")
	errNoClaim = errors.New("uploads wait until the cluster has confirmed that it still owns its folder in the bucket")
	// ErrStarting means that the first claim may still come.
	ErrStarting = fmt.Errorf("%w; it first checks that no clone of it writes to the same bucket", errNoClaim)
)

func newLease(c *Config) *lease {
	return &lease{config: c, began: time.Now(), finding: make(chan struct{}, 1)}
}

// watch starts to track the claim. It must be called once the view has been current.
func (l *lease) watch() {
	l.look()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.watching = true
	l.began = time.Now()
}

// firstClaimWaitMax bounds how long a trim or a deletion waits for the process's first claim, so that the messages
// can be saved first. It is enough at the default interval. The wait is bounded because the operator may need to free
// a disk.
const firstClaimWaitMax = 2 * time.Minute

// starting reports whether the process still expects its first claim, which takes up to one and a half intervals.
func (l *lease) starting(b *catalog.Bucket) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Since(l.began) < min(2*millis(b.IntervalMillis), firstClaimWaitMax)
}

// look returns the catalog's record, and when this process saw its claim renewed.
func (l *lease) look() (*catalog.Bucket, time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	b := l.config.Metadata.View().Bucket()
	if b != nil && (b.Cluster != l.cluster || b.Held != l.held) {
		l.cluster = b.Cluster
		l.held = b.Held
		l.renewed = time.Time{}
		if l.watching && b.Held.Random != 0 {
			l.renewed = time.Now()
		}
	}
	return b, l.renewed
}

// fresh checks that the claim was renewed recently. It makes no request to the store.
func (l *lease) fresh() (*catalog.Bucket, error) {
	b, renewed := l.look()
	switch {
	case b == nil:
		return nil, errOff
	case b.WhyNotSaving() != "":
		return nil, fmt.Errorf("uploads are halted: %s", b.WhyNotSaving())
	case b.URL != l.config.URL:
		return nil, fmt.Errorf("the cluster uploads to %s, and bucket.url of this node is %q", b.URL, l.config.URL)
	case renewed.IsZero() && l.starting(b):
		return nil, ErrStarting
	case renewed.IsZero() || time.Since(renewed) >= millis(b.FreshMillis()):
		return nil, errNoClaim
	}
	return b, nil
}

// permit returns the catalog's record if this node may write to a cluster's folder now.
func (l *lease) permit(ctx context.Context, cluster string) (*catalog.Bucket, error) {
	select {
	case l.finding <- struct{}{}:
		defer func() { <-l.finding }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	b, err := l.fresh()
	if err != nil {
		return nil, err
	}
	if began := time.Now(); l.found.cluster != b.Cluster || !began.Before(l.found.until) {
		err := l.find(ctx, b)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		l.found = claimLookup{b.Cluster, began.Add(millis(b.IntervalMillis)), err}
		if err != nil {
			l.found.until = time.Now().Add(l.config.tick())
		}
	}
	if l.found.err != nil {
		return nil, l.found.err
	}
	if b, err = l.fresh(); err == nil && b.Cluster != cluster {
		return nil, errOff
	}
	return b, err
}

// findAttempts bounds the lists of a node that is slower than the claims change.
const findAttempts = 3

// find blames the store only if the catalog's claims have stayed the same during a list.
func (l *lease) find(ctx context.Context, before *catalog.Bucket) error {
	for range findAttempts {
		listed, err := listClaims(ctx, l.config.folder(before))
		if err != nil || layout.JudgeClaims(before, listed) == "" {
			return err
		}
		view, err := l.config.current(ctx)
		after := view.Bucket()
		switch {
		case err != nil:
			return err
		case after == nil || after.Cluster != before.Cluster || after.Held.Random == 0:
			return errNoClaim
		case layout.JudgeClaims(after, listed) == "":
			return nil
		case after.Ref() == before.Ref():
			return fmt.Errorf("this node does not find the cluster's claim at %s; all nodes must reach the same store", before.URL)
		}
		before = after
	}
	return errNoClaim
}

// FindClaim checks that this node reaches the store in which its cluster holds a claim, if there is one.
func (s *Service) FindClaim(ctx context.Context) error {
	switch b := s.config.Metadata.View().Bucket(); {
	case b == nil:
		return s.config.checkNesting(ctx)
	case b.Halt != "" || b.Held.Random == 0:
		return nil
	case b.URL != s.config.URL:
		_, err := s.lease.fresh()
		return err
	default:
		return s.lease.find(ctx, b)
	}
}
