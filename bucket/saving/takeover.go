package saving

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
)

// During a take-over the cluster writes nothing but leases, and those repeat what the lost cluster has
// stated. So a repeated run, even on yet another cluster, finds the folder as the first one did.

// Ownership is what a node sees of the leases in a folder.
type Ownership struct {
	// Newest is zero if the folder has no lease.
	Newest catalog.Lease `json:"newest"`
	// QuietMillis is how long Newest must stay the same until no node of its cluster may write.
	QuietMillis int64 `json:"quiet_ms"`
	// Outages are those that Newest states. Complete is the earliest of its times of that name.
	Outages  []catalog.Outage `json:"outages,omitempty"`
	Complete chunk.Timestamp  `json:"complete,omitempty"`
}

// OwnershipOf looks at a folder beside the cluster's own. url is where the caller expects it. Errors: ErrNotHere.
func (s *Service) OwnershipOf(ctx context.Context, url, cluster string) (o Ownership, _ error) {
	if s.config.Store != nil && url == s.config.URL {
		return o, fmt.Errorf("%w: %w", ErrNotHere, s.config.nested())
	}
	if s.config.Store == nil || url != s.config.URL+"/"+cluster {
		return o, fmt.Errorf("%w: its bucket.url is %q, which does not hold %s", ErrNotHere, s.config.URL, url)
	}
	folder := objects.Within(s.config.Store, cluster)
	newest, statement, err := newestStatement(ctx, folder)
	if err != nil {
		return o, err
	}
	o.Newest = newest
	o.Outages = statement.Outages
	o.Complete = statement.Manifest.Complete
	for _, stream := range statement.Streams {
		o.Complete = min(o.Complete, cmp.Or(stream.Complete, o.Complete))
	}
	o.QuietMillis = (3*statement.interval(newest, s.config.Interval) + s.config.tick()).Milliseconds()
	for _, err := range folder.List(ctx, layout.ManifestsPrefix, "", 1) {
		return o, err
	}
	return o, fmt.Errorf("%w: it finds no manifest at %s", ErrNotHere, url)
}

// interval returns the bucket.interval of the cluster that wrote a lease. Release 0.4 did not state it, so
// it is then the mean time between that cluster's leases, and at least a given one.
func (s *Statement) interval(c catalog.Lease, least time.Duration) time.Duration {
	switch {
	case s.IntervalMillis > 0:
		return millis(s.IntervalMillis)
	case s.Manifest.Time == 0 || c.Serial < 2:
		return least
	}
	heldFor := s.Manifest.ClockMillis + int64(s.Time-s.Manifest.Time)
	return max(least, millis(heldFor/int64(c.Serial-1)))
}

// newestStatement returns an empty statement if the folder has no lease, or a corrupt one.
func newestStatement(ctx context.Context, folder objects.Store) (newest catalog.Lease, s *Statement, err error) {
	for range findAttempts {
		var listed []catalog.Lease
		if listed, err = listLeases(ctx, folder); err != nil || len(listed) == 0 {
			return newest, new(Statement), err
		}
		newest = listed[len(listed)-1]
		s, err = ReadLease(ctx, folder, newest)
		if errors.Is(err, ErrDamaged) {
			return newest, new(Statement), nil
		}
		if !errors.Is(err, objects.ErrNotFound) { // otherwise its cluster has just replaced it
			break
		}
	}
	return newest, s, err
}

// ErrReplaced means that another cluster has taken the folder over.
var ErrReplaced = errors.New("this cluster was replaced")

func replacedError(at chunk.Timestamp) error {
	return fmt.Errorf("%w at %s by one that has taken over its bucket", ErrReplaced, time.UnixMilli(int64(at)).UTC().Format(time.RFC3339))
}

// replacedAt returns when another cluster took the folder over, or 0. A clone's lease states the same outages as
// this cluster's, and a successor's lease has one more. A predecessor that has taken the folder back has one fewer,
// and a later lease than this cluster's. That lease's time then stands for the takeover's.
func (c *Config) replacedAt(ctx context.Context, b *catalog.Bucket, listed []catalog.Lease) (chunk.Timestamp, error) {
	if _, rival := layout.Rival(b, listed); !rival || b.TakingOver || b.Replaced != 0 {
		return b.Replaced, nil
	}
	newest, statement, err := newestStatement(ctx, c.folder(b))
	if err != nil {
		return 0, err
	}
	if o, isNew := outageBeyond(statement.Outages, b.Outages); isNew {
		return o.To, nil
	}
	if _, lacksOne := outageBeyond(b.Outages, statement.Outages); lacksOne && newest.Serial > b.Newest().Serial {
		return statement.Time, nil // 0 if the lease is corrupt
	}
	return 0, nil
}

// outageBeyond returns the first outage of a list that no known one covers.
func outageBeyond(list, known []catalog.Outage) (_ catalog.Outage, found bool) {
	for _, o := range list {
		if !slices.ContainsFunc(known, func(k catalog.Outage) bool { return o.To <= k.To && o.From >= k.From }) {
			return o, true
		}
	}
	return catalog.Outage{}, false
}

var errNested = errors.New("bucket.url names the folder of one cluster")

func (c *Config) nested() error {
	return fmt.Errorf("%w; set it to %s", errNested, strings.TrimSuffix(c.URL, "/"+path.Base(c.URL)))
}

// checkNesting refuses to begin a folder inside another cluster's. Commands print the URLs of such folders, so
// operators copy them.
func (c *Config) checkNesting(ctx context.Context) error {
	if !layout.IsCluster(path.Base(c.URL)) {
		return nil
	}
	for _, err := range c.Store.List(ctx, layout.ManifestsPrefix, "", 1) {
		return cmp.Or(err, c.nested())
	}
	return nil
}

// leftMark is the content of a mark. It is for people who browse the bucket, and nothing reads it.
const leftMark = "A take-over has left this folder. Millrace reads it only if the URL names it.\n"

// MarkLeft marks the folder of b, which the cluster gives up for a take-over, so that restores don't take it for a lost
// cluster's. b may be nil. Errors: those of the store.
//
// The mark and the change of the catalog can't be one step, and afterwards nothing remembers the folder. So the mark
// comes first, and lapses by itself if the cluster goes on to renew its lease there. It allows for one more lease, which
// may be on its way.
func (s *Service) MarkLeft(ctx context.Context, b *catalog.Bucket) error {
	if b == nil || b.TakingOver || b.URL != s.config.URL {
		return nil
	}
	folder := s.config.folder(b)
	leases, err := listLeases(ctx, folder)
	if err != nil || len(leases) == 0 {
		return err
	}
	newest := leases[len(leases)-1]
	return folder.Put(ctx, layout.LeftKey(newest.Serial+1), []byte(leftMark))
}

// RenewNow renews the lease without waiting for the interval, if this node leads the metadata.
func (s *Service) RenewNow() { wait.Signal(s.renewer.wake) }

// FinishTakeOver moves aside some parts that lie beyond the adopted streams' histories, and lets saving go on.
// Errors: a *catalog.Refusal, catalog.ErrBadArgument, those of the store.
func (s *Service) FinishTakeOver(ctx context.Context, finish *catalog.FinishTakeOver, leftovers []string) error {
	view, err := s.readable(ctx)
	if err != nil {
		return err
	}
	if _, result, _ := view.Do(catalog.Command{Body: finish}); result.Err() != nil || !view.Bucket().TakingOver {
		return result.Err()
	}
	for _, key := range leftovers {
		p, isPart := layout.ParsePart(key)
		if stream, exists := view.Incarnation(p.Stream); !isPart || !exists || p.Next <= stream.Stored.Next {
			return fmt.Errorf("%w: %.200q does not lie beyond the adopted messages", catalog.ErrBadArgument, key)
		}
	}
	if err := moveAside(ctx, s.config.folder(view.Bucket()), leftovers...); err != nil {
		return err
	}
	defer s.RenewNow() // a manifest follows it
	return s.config.do(ctx, finish)
}
