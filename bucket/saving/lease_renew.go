package saving

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
)

// renewer renews the cluster's lease while this node leads the metadata.
//
// A cluster that runs on a copy of the data directories, a clone, has the same folder in the bucket
// as the original. If both wrote there, each could delete objects that the other needs. So a cluster
// writes only while it keeps replacing its lease: an object with a rising serial number and a random
// token. The catalog's record of the bucket names the held lease.
// A listed lease that the record does not know, and whose number is not lower, is a rival's. The
// cluster then halts, which means that no node writes to the bucket or deletes there.
//
// The renewer lists the leases, records a new one in the catalog, writes it, lists them again, holds
// it, and deletes the older ones. Of two clusters that do so at once, at least one sees the other's
// lease. So the store needs no conditional write.
type renewer struct {
	config  *Config
	gate    *gate
	upkeep  *upkeep
	wake    chan struct{}
	failure failure
	rivals  rivalWatch

	started time.Time     // when this process began to watch the lease
	drawn   catalog.Lease // the last lease that this process has recorded
	// stated is the content of the last lease that this process has held.
	stated   *Statement
	statedIn catalog.Lease
}

func newRenewer(c *Config, g *gate, u *upkeep) *renewer {
	return &renewer{config: c, gate: g, upkeep: u, wake: make(chan struct{}, 1)}
}

func (c *renewer) run(ctx context.Context) {
	for {
		if _, err := c.config.current(ctx); err == nil {
			break
		}
		if !wait.Sleep(ctx, c.config.tick()) {
			return
		}
	}
	c.gate.watch()
	c.started = time.Now()
	var due time.Time
	for tick := time.Tick(c.config.tick()); ; {
		if !c.config.leads() {
			due = time.Time{}
			c.upkeep.forget()
		} else if began := time.Now(); !began.Before(due) || c.config.Metadata.View().Bucket() == nil {
			pause, err := c.renew(ctx)
			c.failure.set(ctx, c.config.Logger, "the claim of the bucket", err)
			due = began.Add(pause - c.config.tick()/2)
		}
		select {
		case <-tick:
		case <-c.wake:
			due = time.Time{}
		case <-ctx.Done():
			return
		}
	}
}

// renew renews the cluster's lease, unless one of these checks says otherwise. Their order matters:
//
//  1. The record is read before the list, and from a majority. By an older record, a lease of
//     this cluster's previous leader would look like a rival's.
//  2. The URL is compared before the list, because a list of another store says nothing about the
//     folder.
//  3. A take-over, in which a new cluster has adopted the folder after a disaster, is looked for even
//     during a halt. It supersedes any other reason, so the operator learns that this cluster was
//     replaced. It also precedes check 5, which would take the successor for a clone.
//  4. A halted cluster writes no lease. It still lists them, because a temporary halt ends when its
//     lease is back, and because a resume must know whether a rival is still writing.
//  5. A rival, or the absence of the held lease, halts the cluster before it writes. A clone that
//     wrote first could halt the original too.
//  6. A new process may be a clone that the list does not reveal yet, so it waits (firstLeaseDelay).
//
// renew returns the time from its start to the next call. That is 0, and so the next tick, after an
// attempt to begin or end a halt: the attempt may have failed, and a lifted halt needs a lease soon.
// After a failure to renew it is a quarter of the interval, because the last lease permits writes for
// only three intervals.
func (c *renewer) renew(ctx context.Context) (pause time.Duration, _ error) {
	interval := c.config.Interval
	b, err := c.record(ctx)
	if err != nil {
		return interval / 4, err
	}
	halted := b.Halt != ""
	sameStore := b.URL == c.config.URL
	if !halted && !sameStore {
		return 0, c.halt(ctx, b, nil, fmt.Sprintf("the cluster has uploaded to %s, and bucket.url of %s is %s", b.URL, c.config.Metadata.Node(), c.config.URL))
	}
	listed, err := listLeases(ctx, c.config.folder(b))
	if err != nil {
		return interval / 4, err
	}
	c.rivals.see(b, listed)
	// If the rival's lease can't be read, the cluster halts as for a clone, and the next call looks again.
	if at, _ := c.config.replacedAt(ctx, b, listed); at != b.Replaced {
		return 0, c.haltBy(ctx, &catalog.HaltBucket{Ref: b.Ref(), Why: replacedError(at).Error(), Replaced: at})
	}
	objection := layout.JudgeLeases(b, listed)
	if halted {
		c.upkeep.forget()
		if b.Temporary && sameStore && objection == "" {
			return 0, c.lift(ctx, b)
		}
		return interval, nil
	}
	if objection != "" {
		return 0, c.halt(ctx, b, listed, objection)
	}
	if delay := c.firstLeaseDelay(b); delay > 0 {
		return delay + c.config.tick()/2, nil // run subtracts half a tick
	}
	if listed, err = c.acquire(ctx, b, listed); err != nil {
		return interval / 4, err
	}
	return interval, c.deleteOlder(ctx, b, listed)
}

// firstLeaseDelay returns how much longer this process must wait before it writes a lease, if that
// is positive.
//
// A clone that starts soon after it was copied finds its held lease still the newest, just as a
// restarted cluster does. If it wrote a lease at once, the original would be the one that halts. So a
// process waits for one and a half intervals, in which a running original renews its lease:
//
//	original  ── holds 7 ──────────────────── writes 8 ───────────────────────
//	clone          ╰─ copied ── lists 7, waits ──────────── lists 8, and halts
//
// No wait is needed once the process has seen its own cluster renew the lease, as a follower of the
// metadata does. Nor is it needed if the held lease was never written, which is so when uploads have
// just been turned on or resumed.
func (c *renewer) firstLeaseDelay(b *catalog.Bucket) time.Duration {
	_, renewed := c.gate.look()
	neverWritten := b.Held.Random == 0
	if !renewed.IsZero() || neverWritten {
		return 0
	}
	return millis(b.IntervalMillis)*3/2 - time.Since(c.started)
}

// deleteOlder deletes the listed leases before the new one. That one must be held by now, because
// a list that lacks the held lease halts the cluster.
func (c *renewer) deleteOlder(ctx context.Context, b *catalog.Bucket, listed []catalog.Lease) error {
	for _, old := range listed {
		if old.Serial < c.drawn.Serial {
			if err := c.config.folder(b).Delete(ctx, layout.LeaseKey(old)); err != nil {
				return err
			}
		}
	}
	return nil
}

// record returns the catalog's current record. It turns saving on if there is none.
func (c *renewer) record(ctx context.Context) (*catalog.Bucket, error) {
	view, err := c.config.current(ctx)
	if b := view.Bucket(); err != nil || b.Started() || b != nil && b.URL == c.config.URL {
		return b, err
	}
	if err := c.config.checkNesting(ctx); err != nil {
		return nil, err
	}
	start := &catalog.StartBucket{URL: c.config.URL, Cluster: layout.ClusterName(random())}
	if err := c.config.do(ctx, start); err != nil {
		return nil, err
	}
	c.config.Logger.Info("uploads are turned on", "url", start.URL, "folder", start.Cluster)
	c.upkeep.forget()
	return c.recordAt(ctx, catalog.BucketRef{Cluster: start.Cluster})
}

var errOvertaken = errors.New("another node has changed the claim meanwhile")

func (c *renewer) recordAt(ctx context.Context, ref catalog.BucketRef) (*catalog.Bucket, error) {
	view, err := c.config.current(ctx)
	if b := view.Bucket(); err != nil || b != nil && b.Ref() == ref {
		return b, err
	}
	return nil, errOvertaken
}

// acquire writes and holds a new lease. It takes the leases that the bucket has before, and returns those after.
func (c *renewer) acquire(ctx context.Context, b *catalog.Bucket, before []catalog.Lease) (listed []catalog.Lease, err error) {
	// A pending lease (recorded, but not yet held) of another process is never used, because a copy of
	// the cluster may have it too.
	if len(b.Pending) == 0 || b.Newest() != c.drawn {
		c.drawn = catalog.Lease{Serial: b.Newest().Serial + 1, Random: random()}
		if err := c.config.do(ctx, &catalog.RecordLease{Ref: b.Ref(), Lease: c.drawn}); err != nil {
			return nil, err
		}
		if b, err = c.recordAt(ctx, catalog.BucketRef{Cluster: b.Cluster, Version: b.Version + 1}); err != nil {
			return nil, err
		}
	}
	statement, err := c.statement(ctx, b, before)
	if err != nil {
		return nil, err
	}
	statement.IntervalMillis = c.config.Interval.Milliseconds()
	folder := c.config.folder(b)
	if err := folder.Put(ctx, layout.LeaseKey(c.drawn), statement.Encode()); err != nil {
		return nil, err
	}
	if listed, err = listLeases(ctx, folder); err != nil {
		return nil, err
	}
	if why := layout.JudgeLeases(b, listed); why != "" {
		// If the halt fails, b may be stale, and the supposed rival a new leader of our own cluster.
		return nil, cmp.Or(c.halt(ctx, b, listed, why), errors.New(why))
	}
	if !slices.Contains(listed, c.drawn) {
		return nil, errors.New("the store does not list the claim that it has just taken")
	}
	hold := &catalog.HoldLease{Ref: b.Ref(), IntervalMillis: c.config.Interval.Milliseconds(), Streams: c.config.Streams}
	if _, renewed := c.gate.look(); !renewed.IsZero() {
		hold.ElapsedMillis = time.Since(renewed).Milliseconds()
	}
	if err := c.config.do(ctx, hold); err != nil {
		return nil, err
	}
	c.stated = statement
	c.statedIn = c.drawn
	c.gate.look()
	if b.TakingOver {
		c.upkeep.forget()
	} else {
		c.upkeep.renewed(c.drawn)
	}
	return listed, nil
}

// halt stops all writes. Without a rival among the listed leases, this node may just look at the wrong place, so
// the halt lasts only until the held lease is back.
func (c *renewer) halt(ctx context.Context, b *catalog.Bucket, listed []catalog.Lease, why string) error {
	_, rival := layout.Rival(b, listed)
	temporary := !rival && b.Held.Random != 0
	return c.haltBy(ctx, &catalog.HaltBucket{Ref: b.Ref(), Why: why, Temporary: temporary})
}

func (c *renewer) haltBy(ctx context.Context, halt *catalog.HaltBucket) error {
	err := c.config.do(ctx, halt)
	if err == nil {
		c.config.Logger.Warn("uploads are halted", "reason", halt.Why)
	}
	return err
}

func (c *renewer) lift(ctx context.Context, b *catalog.Bucket) error {
	err := c.config.do(ctx, &catalog.LiftBucketHalt{Ref: b.Ref()})
	if err == nil {
		c.config.Logger.Info("uploads resume, because the cluster's claim is back")
	}
	return err
}

func listLeases(ctx context.Context, folder objects.Store) ([]catalog.Lease, error) {
	var v layout.Inventory
	err := list(ctx, folder, &v, layout.LeasesPrefix, "")
	return v.Leases, err
}

// rivalWatch watches whether another cluster writes leases while this one is halted.
type rivalWatch struct {
	mu     sync.Mutex
	ref    catalog.BucketRef
	leases []catalog.Lease
	since  time.Time // when the record or the leases last changed
	active bool      // the leases have changed, although the record has not
}

// see takes a list of leases. It returns how long the leases have been the same, and whether a rival has changed them.
func (r *rivalWatch) see(b *catalog.Bucket, listed []catalog.Lease) (quiet time.Duration, active bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ref != b.Ref() || !slices.Equal(r.leases, listed) {
		r.active = r.ref == b.Ref()
		r.ref = b.Ref()
		r.leases = listed
		r.since = time.Now()
	}
	return time.Since(r.since), r.active
}
