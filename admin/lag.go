package admin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/admin/lag"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// samplesPerSearch is how often Lags.Run asks all nodes for their consumers. It asks for subscriptions in
// every sample while one of them decides a lag.
const samplesPerSearch = 15

// Lags runs this node's one lag.Meter, and collects its inputs from all nodes.
type Lags struct {
	self        string
	view        func() *catalog.State
	local       *LocalReplicas
	subscribers *Subscribers
	supers      expectedReaders
	reports     backgroundValue[lag.Report] // runs one full round at a time
	sample      atomic.Pointer[lag.Report]

	mu         wait.Mutex // guards the fields below; its holder may wait for the disk
	meter      lag.Meter
	subscribed map[chunk.Incarnation]Positions
	expected   map[chunk.Incarnation]lag.SuperConsumers
}

// Report measures the streams that this node leads. After the timeout it returns the previous report.
func (l *Lags) Report(timeout time.Duration) lag.Report {
	return l.reports.get(timeout, func() lag.Report {
		l.mu.Lock()
		defer l.mu.Unlock()
		view := l.view()
		l.search(view)
		return l.meter.Measure(l.ledStreams(view))
	})
}

// Run passes a sample to record every second, until ctx ends. A hung disk blocks it.
func (l *Lags) Run(ctx context.Context, record func(time.Time, lag.Report)) {
	for n, tick := 1, time.Tick(time.Second); ; n++ {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
		l.mu.Lock()
		view := l.view()
		if n%samplesPerSearch == 0 {
			l.search(view)
		} else if l.subscribers.Filtered() || l.hasSubscribed() {
			l.subscribed = l.subscribers.Refresh(view)
		}
		report := l.meter.Sample(l.ledStreams(view))
		l.mu.Unlock()
		l.sample.Store(&report)
		record(time.Now(), report)
	}
}

// lastSample returns the newest report, or an empty one. It never waits.
func (l *Lags) lastSample() lag.Report { return *cmp.Or(l.sample.Load(), new(lag.Report)) }

// hasSubscribed reports whether a subscription may decide a lag.
func (l *Lags) hasSubscribed() bool {
	decides := func(c lag.Consumer) bool {
		return c.Subscribed || c.Remembered || l.subscribers.broker.Untracked(c.Name)
	}
	for _, result := range l.lastSample() {
		if slices.ContainsFunc(result.Consumers, decides) {
			return true
		}
	}
	return false
}

// search asks all nodes for the consumers that a stream's stored offsets don't show.
func (l *Lags) search(view *catalog.State) {
	var both sync.WaitGroup
	both.Go(func() { l.expected = l.supers.current(view) })
	l.subscribed = l.subscribers.Refresh(view)
	both.Wait()
}

func (l *Lags) ledStreams(view *catalog.State) (list []lag.Stream) {
	for stream := range view.Streams() {
		id := stream.Incarnation
		replica, ok := l.local.Running.Replica(id)
		if !ok || string(stream.Leader.Node) != l.self {
			continue
		}
		s := lag.Stream{ID: id, Replica: replica, Subscribed: l.subscribed[id], Untracked: l.subscribers.broker.Untracked, Expected: l.expected[id], Copying: isCopying(stream)}
		s.Start = stream.Start()
		if limit, ok := stream.InForce().MaxLength(); ok {
			s.BytesMax = uint64(limit)
			s.SegmentBytes = uint64(stream.InForce().SegmentSize())
		}
		list = append(list, s)
	}
	return list
}

func isCopying(s *catalog.Stream) bool { return s.Mirrored() || s.Restoring() }

// withOffsetsAhead adds the stored offsets that are beyond their stream's end to this node's report.
func (l *Lags) withOffsetsAhead(h Health) Health {
	view := l.view()
	report := l.lastSample()
	for _, id := range slices.Sorted(maps.Keys(report)) {
		stream, exists := view.Incarnation(id)
		for _, c := range report[id].Consumers {
			if !c.Ahead || !exists || c.Stored.Offset == lag.Exempt {
				continue
			}
			h.OffsetsAhead++
			if h.OffsetsAhead <= subjectsMax {
				h.Notices = append(h.Notices, Notice{Kind: "offset_ahead", Subject: Subject{VHost: stream.VHost, Stream: stream.Name, Consumer: c.Name}})
			}
			if len(h.Ahead) < namedMax {
				h.Ahead = append(h.Ahead, fmt.Sprintf("%q on %q in %q (offset %d)", c.Name, stream.Name, stream.VHost, c.Stored.Offset))
			}
		}
	}
	return h
}

// TrackingEntryOf formats a consumer's lag for the API, without the time of its last store.
func TrackingEntryOf(c *lag.Consumer) TrackingEntry {
	out := TrackingEntry{
		Kind: KindOffset, State: StateUnstored, Lag: new(c.Messages), Subscribed: c.Subscribed, Elsewhere: c.Elsewhere, Remembered: c.Remembered,
		Ahead: c.Ahead, Stale: c.Expired > 0, Expired: c.Expired, ExpiredTotal: max(c.ExpiredTotal, c.Expired),
	}.Named(c.Name)
	if c.AgeKnown {
		out.LagMS = new(int64(c.AgeMS))
	}
	if c.HasCommitted {
		out.Committed = new(uint64(c.Committed))
	}
	o := c.Stored
	if scanned := o != nil && c.Position > tracking.After(o.Offset); scanned || c.Subscribed || c.Remembered {
		out.Position = uint64(c.Position)
	}
	if o != nil {
		out.MetadataBytes = len(o.Metadata)
	}
	if o != nil && o.Offset != tracking.AtStart {
		out.Value = uint64(o.Offset)
		out.State = cmp.Or(when(o.Pending, "pending"), "written")
	}
	return out
}
