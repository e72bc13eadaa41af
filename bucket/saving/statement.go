package saving

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// Statement is the content of a lease, the object that a cluster rewrites in every interval to show
// that it owns its folder. It says what the folder had at that moment. Keys can't show that: an
// idle stream looks like one whose saving has stopped, or whose newest restore point has vanished.
type Statement struct {
	Node string          `json:"node"`
	Time chunk.Timestamp `json:"time"`
	// IntervalMillis is the writer's bucket.interval. Release 0.4 leaves it out.
	IntervalMillis int64 `json:"interval,omitempty"`
	// Manifest has no Epoch and no Next.
	Manifest UploadStatus `json:"manifest"`
	// Streams has every saved stream that existed at Time.
	Streams map[chunk.Incarnation]UploadStatus `json:"streams"`
	// Lost has the ranges that the operator has accepted as lost.
	Lost map[chunk.Incarnation]chunk.Holes `json:"lost,omitempty"`
	// KeepMillis is bucket.keep_deleted. Release 0.4 does not state it.
	KeepMillis int64 `json:"keep_ms,omitempty"`
	// Outages are the times that the folder's take-overs have lost, oldest first.
	Outages []catalog.Outage `json:"outages,omitempty"`
	// Mirrors counts the mirrors among Streams.
	Mirrors int `json:"mirrors,omitempty"`
}

// UploadStatus describes the last restore point of a stream, or the last manifest.
type UploadStatus struct {
	Epoch       chunk.Epoch     `json:"epoch,omitempty"`
	ClockMillis int64           `json:"clock,omitempty"`
	Time        chunk.Timestamp `json:"time,omitempty"`
	Next        chunk.Offset    `json:"next,omitempty"`
	// Complete is the latest time at which the folder is known to have lacked no change, or 0.
	Complete chunk.Timestamp `json:"complete,omitempty"`
	// Generation tells a restore which parts are whole, if all restore points have vanished.
	Generation catalog.Generation `json:"generation,omitzero"`
}

// Place returns the sort key of the restore point among those of its stream.
func (s UploadStatus) Place() catalog.SavedRestorePoint {
	return catalog.SavedRestorePoint{Epoch: s.Epoch, ClockMillis: s.ClockMillis}
}

// statementBytesMax fits half a million streams.
const statementBytesMax = 64 << 20

// packers are reused, because each has almost a megabyte.
var packers = sync.Pool{New: func() any { return gzip.NewWriter(nil) }}

// Encode returns JSON in gzip, which adds a checksum.
func (s *Statement) Encode() []byte {
	var file bytes.Buffer
	w := packers.Get().(*gzip.Writer)
	defer packers.Put(w)
	w.Reset(&file)
	_ = json.NewEncoder(w).Encode(s) // numbers and a buffer never fail
	_ = w.Close()
	return file.Bytes()
}

func decodeStatement(file []byte) (*Statement, error) {
	r, err := gzip.NewReader(bytes.NewReader(file))
	if err != nil {
		return nil, err
	}
	text, err := io.ReadAll(io.LimitReader(r, statementBytesMax))
	if err != nil {
		return nil, err
	}
	s := new(Statement)
	return s, json.Unmarshal(text, s)
}

// ReadLease reads a lease's statement. Its errors are those of ReadPart.
func ReadLease(ctx context.Context, folder objects.Store, c catalog.Lease) (*Statement, error) {
	body, err := folder.Get(ctx, layout.LeaseKey(c), 0, objects.ToEnd)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	file, err := io.ReadAll(io.LimitReader(body, statementBytesMax))
	if err != nil {
		return nil, err
	}
	s, err := decodeStatement(file)
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrDamaged, layout.LeaseKey(c), err)
	}
	return s, nil
}

// Lag says how long ago the bucket last had all of a stream, according to the leader of an epoch.
type Lag struct {
	Stream chunk.Incarnation `json:"stream"`
	Epoch  chunk.Epoch       `json:"epoch"`
	Millis int64             `json:"ms"`

	at time.Time
}

// Lags returns the upload lags of the streams that this node leads, as far as it knows them. It never waits.
func (s *Service) Lags() (lags []Lag) {
	if report := s.queue.report.Load(); report != nil {
		for _, l := range report.lags {
			l.Millis = time.Since(l.at).Milliseconds() + 1
			lags = append(lags, l)
		}
	}
	return lags
}

// statement prepares the content of the next lease. If a stream's leader does not report, the time up to which that
// stream is complete is copied from the newest of the listed leases.
func (c *renewer) statement(ctx context.Context, b *catalog.Bucket, listed []catalog.Lease) (*Statement, error) {
	if b.TakingOver {
		_, inherited, err := newestStatement(ctx, c.config.folder(b))
		if err == nil && len(b.Outages) > 0 {
			inherited.Outages = b.Outages
		}
		return inherited, err
	}
	asking, cancel := context.WithTimeout(ctx, c.config.tick()) // a late lease would let a cluster on a copy of our data take over
	defer cancel()
	s := &Statement{Node: string(c.config.Metadata.Node()), Time: c.config.Now(), Streams: map[chunk.Incarnation]UploadStatus{}}
	reported := make(chan []Lag, 1)
	go func() { reported <- c.config.Lags(asking) }() // a dead node uses up the whole timeout
	held := c.lastStatement(asking, b, listed)
	lags := <-reported
	view, err := c.config.current(ctx) // it has the restore points of the lags, and shows whether their leaders still led
	if err != nil {
		return nil, err
	}
	s.KeepMillis = view.BucketKeepMillis()
	s.Outages = b.Outages
	s.Lost = map[chunk.Incarnation]chunk.Holes{}
	for stream := range view.Streams() {
		if lost := stream.Stored.Damage().Accepted; len(lost) > 0 {
			s.Lost[stream.Incarnation] = lost
		}
		if stream.Saved() && stream.Mirrored() {
			s.Mirrors++
		}
		if point := &stream.Stored.RestorePoint; stream.Saved() {
			s.Streams[stream.Incarnation] = UploadStatus{
				Epoch: point.Epoch, ClockMillis: point.ClockMillis, Time: point.Time, Next: point.Next,
				Complete: held.Streams[stream.Incarnation].Complete, Generation: stream.Stored.Generation,
			}
		}
	}
	for _, l := range lags {
		if stream, exists := view.Incarnation(l.Stream); exists && stream.Saved() && stream.Epoch == l.Epoch {
			uploadStatus := s.Streams[l.Stream]
			uploadStatus.Complete = s.Time - chunk.Timestamp(l.Millis)
			s.Streams[l.Stream] = uploadStatus
		}
	}
	s.Manifest = c.upkeep.uploadStatus(view, held.Manifest, s.Time)
	return s, nil
}

// lastStatement returns the statement of the cluster's newest readable lease. That lease is still pending if its writer
// has died. Without one the result is empty, and the next lease says less.
func (c *renewer) lastStatement(ctx context.Context, b *catalog.Bucket, listed []catalog.Lease) *Statement {
	for _, lease := range slices.Backward(listed) {
		switch {
		case lease != b.Held && !slices.Contains(b.Pending, lease):
		case lease == c.statedIn:
			return c.stated
		default:
			if s, err := ReadLease(ctx, c.config.folder(b), lease); err == nil {
				return s
			}
		}
	}
	return new(Statement)
}
