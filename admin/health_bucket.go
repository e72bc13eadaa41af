package admin

import (
	"cmp"
	"fmt"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
)

// This file reports the health and metrics of tiered storage. Package bucket uploads the streams and
// serves the API calls.

// BucketHealth summarizes one node's uploads to the bucket.
type BucketHealth struct {
	// UnsavedStreams counts the streams that the node leads, and that have changed since they were saved.
	UnsavedStreams int   `json:"unsaved_streams"`
	UnsavedMS      int64 `json:"unsaved_ms"` // the longest wait of an unsaved stream
	// LateStreams counts the unsaved streams whose wait is longer than the upload interval and budget can explain.
	LateStreams int      `json:"late_streams,omitempty"`
	Late        []string `json:"late,omitempty"`    // the first few late streams
	Failure     string   `json:"failure,omitempty"` // why their uploads fail
	// Upkeep says why the node fails to renew the lease on the cluster's folder, upload the
	// definitions or delete unused objects.
	Upkeep string `json:"upkeep,omitempty"`

	// Unreadable says why consumers have lately failed to read messages that only the bucket has.
	Unreadable []string `json:"unreadable,omitempty"`

	// Tiered means that the node has a local limit, so saved messages leave a disk that fills up.
	Tiered bool          `json:"tiered,omitempty"`
	Expiry *BucketExpiry `json:"expiry,omitempty"`

	// Only the metrics show these. The maps are by kind of request.
	Requests, Failures map[string]uint64 `json:"-"`
	Sent, Received     uint64            `json:"-"`
	Saved              uint64            `json:"-"` // bytes of the streams that the node leads
	CacheBytes         int64             `json:"-"`
	WaitingReaders     int               `json:"-"`
}

// BucketExpiry describes a lifecycle rule of the bucket that deletes objects before their messages expire.
type BucketExpiry struct {
	Rule          string    `json:"rule"`
	FirstLoss     time.Time `json:"first_loss"`
	Streams       int       `json:"streams"` // the endangered streams that the node leads
	Names         []string  `json:"names"`   // the first few of them
	StopsEviction bool      `json:"stops_eviction,omitempty"`
}

// Add counts an endangered stream.
func (e *BucketExpiry) Add(name string) {
	e.Streams++
	if len(e.Names) < namedMax {
		e.Names = append(e.Names, name)
	}
}

func (b *BucketHealth) expiryText() string {
	if b == nil || b.Expiry == nil {
		return ""
	}
	e := b.Expiry
	return fmt.Sprintf("the bucket's lifecycle rule %q deletes uploaded messages of %s from %s on", e.Rule, some(e.Names, e.Streams), e.FirstLoss.Format(time.DateOnly)) +
		when(e.StopsEviction, "; new messages stay on the disks meanwhile")
}

// tieredDiskRemedy advises no shorter retention, because that would delete from the bucket too.
func (h *Health) tieredDiskRemedy() string {
	return when(h.Bucket != nil && h.Bucket.Tiered,
		"tiered storage frees the disk once messages are uploaded, so look for late or excluded streams with millrace bucket status; or free or add space on NODE")
}

// AddLate counts a stream that is late.
func (b *BucketHealth) AddLate(name string, why error) {
	b.LateStreams++
	b.Failure = cmp.Or(b.Failure, ErrorText(why))
	if len(b.Late) < namedMax {
		b.Late = append(b.Late, name)
	}
}

func (b *BucketHealth) lateText() string {
	if b == nil || b.LateStreams == 0 {
		return ""
	}
	return fmt.Sprintf("the bucket lacks up to %d s of %s", b.UnsavedMS/1000, some(b.Late, b.LateStreams)) + when(b.Failure != "", ": "+b.Failure)
}

func (b *BucketHealth) upkeepText() string {
	if b == nil {
		return ""
	}
	return because("bucket maintenance is failing", b.Upkeep)
}

func (b *BucketHealth) unreadableText() string {
	if b == nil || len(b.Unreadable) == 0 {
		return ""
	}
	return "consumers can't read the tiered messages of " + firstOf(b.Unreadable)
}

// ReplacedRemedy is the advice for a cluster whose bucket another one has taken over.
const ReplacedRemedy = "keep applications away from this cluster, and delete its feeds; here, millrace mirror create FEED --all --replace makes it " +
	"the new cluster's standby and names the messages that only it has; then run millrace bucket off, so that it uploads to a folder of its own"

// bucketReport is what the catalog says is wrong with the bucket.
type bucketReport struct {
	url, halt, replaced, unmatched     string
	halted, damaged, strays, differing streamTally
}

func bucketReportOf(view *catalog.State) (r bucketReport) {
	b := view.Bucket()
	if b == nil {
		return r
	}
	r.url = b.URL
	if b.Replaced != 0 { // the folder is another cluster's now, so nobody here must repair it
		r.replaced = b.Halt + when(b.Fenced, "; it refuses publishers and new streams") + when(!b.Fenced, "; it still takes messages")
		return r
	}
	r.halt = b.WhyNotSaving()
	r.unmatched = UnmatchedStreams(view)
	for s := range view.Streams() {
		if fault := b.FaultOf(s); fault != "" {
			r.damaged.note("%s (%s)", s.Name, fault)
		}
		if s.Stored.Halt != "" {
			r.halted.note("%s (%s)", s.Name, s.Stored.Halt)
		}
	}
	for _, f := range b.Findings {
		if f.Stream == 0 {
			r.strays.note("%s", f.Text)
		}
	}
	for _, m := range b.Members {
		if _, member := view.Node(m.Node); member && m.URL != b.URL {
			r.differing.note("%s has %s", m.Node, cmp.Or(m.URL, "no bucket.url"))
		}
	}
	return r
}

// UnmatchedStreams returns a warning if the cluster has streams and bucket.streams selects none of them, or else "".
func UnmatchedStreams(view *catalog.State) string {
	b := view.Bucket()
	if !b.Started() || view.StreamCount() == 0 {
		return ""
	}
	for s := range view.Streams() {
		if b.Selects(s.Name) {
			return ""
		}
	}
	return fmt.Sprintf("bucket.streams = %q matches no stream; it is a regular expression, such as ^(orders|payments)$", b.Streams)
}

func (t *streamTally) note(format string, args ...any) {
	t.count++
	if t.count <= tallyNamesMax {
		t.names = append(t.names, fmt.Sprintf(format, args...))
	}
}

func (r *bucketReport) haltText() string {
	return cmp.Or(because("nothing is uploaded to the bucket", r.halt), r.halted.text("streams are no longer uploaded to the bucket"))
}

var bucketMetrics = []metric[BucketHealth]{
	family("bucket_requests_total", "Requests to the bucket, by kind: put, get, list, delete or copy.", func(b *BucketHealth, add addSeries) {
		for kind, n := range b.Requests {
			add(float64(n), kind)
		}
	}, "kind"),
	family("bucket_failed_requests_total", "Requests to the bucket that have failed, by kind.", func(b *BucketHealth, add addSeries) {
		for kind, n := range b.Failures {
			add(float64(n), kind)
		}
	}, "kind"),
	scalar("bucket_sent_bytes_total", "Bytes uploaded to the bucket.", func(b *BucketHealth) uint64 { return b.Sent }),
	scalar("bucket_received_bytes_total", "Bytes downloaded from the bucket.", func(b *BucketHealth) uint64 { return b.Received }),
	scalar("bucket_saved_bytes", "Bytes of messages that the bucket holds of the streams that this node leads.", func(b *BucketHealth) uint64 { return b.Saved }),
	scalar("bucket_cache_bytes", "Memory that caches tiered messages for consumers.", func(b *BucketHealth) int64 { return b.CacheBytes }),
	scalar("bucket_waiting_readers", "Consumers that are waiting for tiered messages from the bucket.", func(b *BucketHealth) int { return b.WaitingReaders }),
	scalar("bucket_unreadable_streams", "Streams whose tiered messages this node has failed to read within the last minute.", func(b *BucketHealth) int { return len(b.Unreadable) }),
	scalar("bucket_unsaved_streams", "Streams that this node leads, and that have changed since their last upload.", func(b *BucketHealth) int { return b.UnsavedStreams }),
	scalar("bucket_unsaved_seconds_max", "Upload lag: the age of the oldest change that is not in the bucket yet, in the streams that this node leads.", func(b *BucketHealth) float64 { return float64(b.UnsavedMS) / 1000 }),
}
