package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/millrace/millrace/client"
)

// TrackingLoad describes a run in which many consumer names store offsets during publishing.
type TrackingLoad struct {
	References  int `json:"references"`  // 0: nothing is stored, a control run
	Connections int `json:"connections"` // the references are spread over them
	StoreRate   int `json:"stores_per_second,omitempty"`
	QueryEvery  int `json:"stores_per_query"` // of one connection
	// Fill is published before anything is measured.
	Fill uint64 `json:"fill_messages,omitempty"`
	// Rounds divides the time into parts. Before each part, the publisher runs equally long
	// without stores, for comparison. 0 skips the comparison.
	Rounds int `json:"rounds"`
	// Publish is the publisher's load. Without Producers, only Fill is published.
	Publish Load `json:"publish"`
	// MaxLengthBytes and SegmentBytes are stream arguments. 0 leaves the argument out.
	MaxLengthBytes int64 `json:"max_length_bytes,omitempty"`
	SegmentBytes   int64 `json:"segment_bytes,omitempty"`
}

// Arguments returns those of the load's stream.
func (l *TrackingLoad) Arguments() map[string]string {
	arguments := map[string]string{}
	for key, n := range map[string]int64{"max-length-bytes": l.MaxLengthBytes, "stream-max-segment-size-bytes": l.SegmentBytes} {
		if n > 0 {
			arguments[key] = strconv.FormatInt(n, 10)
		}
	}
	return arguments
}

// TrackingResult is the result of a TrackingLoad. Scripts rely on its JSON.
type TrackingResult struct {
	Kind    string            `json:"kind"`
	Broker  map[string]string `json:"broker,omitempty"`
	Load    TrackingLoad      `json:"load"`
	Started time.Time         `json:"started"`
	Seconds float64           `json:"seconds"` // with stores

	// Stores counts the stores that a later query proved to be accepted.
	Stores          uint64  `json:"stores"`
	StoresPerSecond float64 `json:"stores_per_second"`
	Queries         uint64  `json:"queries"`
	Query           Latency `json:"query_latency,omitzero"`
	// Wrong counts the queries that did not return the connection's last store. Forgotten counts
	// the references whose last store was missing at the end.
	Wrong     uint64 `json:"wrong"`
	Forgotten uint64 `json:"forgotten"`

	Refused uint64   `json:"refused"`
	Confirm Latency  `json:"confirm_latency,omitzero"`
	With    *Publish `json:"publish_with_stores,omitempty"`
	Without *Publish `json:"publish_without_stores,omitempty"`
	// ThroughputRatio and CPURatio are With divided by Without.
	ThroughputRatio float64 `json:"throughput_ratio,omitempty"`
	CPURatio        float64 `json:"cpu_ratio,omitempty"`

	// Published counts confirmed messages. Readable counts the messages found at the end, starting
	// at FirstOffset. OffsetGaps counts the offsets among them that hold no message.
	Published   uint64   `json:"published"`
	Readable    uint64   `json:"readable"`
	FirstOffset uint64   `json:"first_offset"`
	OffsetGaps  uint64   `json:"offset_gaps"`
	Disk        *Account `json:"disk,omitempty"`
}

// Publish is the publisher's throughput over some period.
type Publish struct {
	Seconds   float64 `json:"seconds"`
	Messages  uint64  `json:"messages"`
	PerSecond float64 `json:"messages_per_second"`
	// ServerCPU is the broker's CPU time per message, including the time spent on stores.
	ServerCPU float64 `json:"server_cpu_microseconds_per_message,omitempty"`

	cpu time.Duration
}

func (p *Publish) add(messages uint64, elapsed, cpu time.Duration) {
	p.Seconds += elapsed.Seconds()
	p.Messages += messages
	p.cpu += cpu
	p.PerSecond = float64(p.Messages) / p.Seconds
	if p.Messages > 0 {
		p.ServerCPU = float64(p.cpu.Microseconds()) / float64(p.Messages)
	}
}

// warmUp is the longest time that the publisher runs before measuring starts.
const warmUp = time.Second

// Tracking fills the runner's one stream, has references store offsets for
// load.Publish.Time in all, and reads the stream.
func (r *Runner) Tracking(ctx context.Context, load TrackingLoad) (TrackingResult, error) {
	result := TrackingResult{Kind: "tracking", Load: load, Started: time.Now()}
	steps := []func(context.Context, *TrackingResult) error{r.fillTracking, r.storeBeside, r.readBack}
	for _, step := range steps {
		if err := step(ctx, &result); err != nil {
			return result, err
		}
	}
	return result, nil
}

func (r *Runner) fillTracking(ctx context.Context, result *TrackingResult) error {
	load := result.Load.Publish
	load.Producers = 1
	load.Messages = result.Load.Fill
	load.Rate = 0
	if load.Messages == 0 {
		return nil
	}
	filled, err := r.Produce(ctx, load)
	if err == nil && filled.Refused > 0 {
		err = errors.New("messages were refused while the stream was filled")
	}
	return err
}

// storeBeside runs the rounds.
func (r *Runner) storeBeside(ctx context.Context, result *TrackingResult) error {
	load := &result.Load
	storers, err := r.storers(ctx, load, result)
	if err != nil {
		return err
	}
	publishing, err := r.publishing(ctx, load.Publish)
	if err != nil {
		return err
	}
	span := load.Publish.Time / time.Duration(max(load.Rounds, 1))
	if publishing != nil {
		result.With = &Publish{}
		wait(ctx, min(warmUp, span/4))
	}
	for range max(load.Rounds, 1) {
		if publishing != nil && load.Rounds > 0 {
			if result.Without == nil {
				result.Without = &Publish{}
			}
			err = errors.Join(err, r.measured(result.Without, func() error { return wait(ctx, span) }))
		}
		begin := time.Now()
		err = errors.Join(err, r.measured(result.With, func() error { return storeAll(ctx, storers, span) }))
		result.Seconds += time.Since(begin).Seconds()
		if err != nil {
			break
		}
	}
	err = errors.Join(err, publishing.end(ctx, result))
	for _, s := range storers {
		if err == nil {
			err = s.verify(ctx)
		}
		s.conn.Close()
	}
	result.take(storers)
	result.Published = r.Confirmed.Load()
	return err
}

// measured runs f and adds the messages and CPU time of that period to p, unless p is nil.
func (r *Runner) measured(p *Publish, f func() error) error {
	if p == nil {
		return f()
	}
	begin := time.Now()
	confirmed := r.Confirmed.Load()
	cpu, err := r.Server.cpuTime()
	if err != nil {
		return err
	}
	failure := f()
	after, err := r.Server.cpuTime()
	p.add(r.Confirmed.Load()-confirmed, time.Since(begin), after-cpu)
	return cmp.Or(failure, err)
}

// wait sleeps for span or until ctx ends.
func wait(ctx context.Context, span time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(span):
		return nil
	}
}

// take combines the storers' measurements.
func (result *TrackingResult) take(storers []*storer) {
	queries := newHistogram()
	for _, s := range storers {
		queries.Merge(s.latency)
		result.Stores += s.accepted
		result.Wrong += s.wrong
		result.Forgotten += s.forgotten
	}
	result.Queries = uint64(queries.TotalCount())
	result.Query = summary(queries)
	if result.Seconds > 0 {
		result.StoresPerSecond = float64(result.Stores) / result.Seconds
	}
	with := result.With
	without := result.Without
	if with != nil && without != nil && without.Messages > 0 {
		result.ThroughputRatio = with.PerSecond / without.PerSecond
		if without.ServerCPU > 0 {
			result.CPURatio = with.ServerCPU / without.ServerCPU
		}
	}
}

// publishing is a set of producers that run until end is called.
type publishing struct {
	producers []*producer
	cancel    context.CancelFunc
	ended     chan error
}

// publishing starts the producers. It returns nil if the load has none.
func (r *Runner) publishing(ctx context.Context, load Load) (*publishing, error) {
	if load.Producers == 0 {
		return nil, nil
	}
	load.Messages = 0
	load.Time = time.Duration(1 << 62)
	producers, err := r.producers(ctx, load, &Result{})
	if err != nil {
		return nil, err
	}
	p := &publishing{producers: producers, ended: make(chan error, 1)}
	ctx, p.cancel = context.WithCancel(ctx)
	begin := time.Now()
	go func() { p.ended <- r.run(ctx, producers, begin) }()
	return p, nil
}

// end stops publishing and waits for all confirms.
func (p *publishing) end(ctx context.Context, result *TrackingResult) error {
	if p == nil {
		return nil
	}
	p.cancel()
	err := <-p.ended
	if errors.Is(err, context.Canceled) {
		err = ctx.Err() // our own cancel is no error, but the caller's is
	}
	confirms := newHistogram()
	for _, q := range p.producers {
		if err == nil {
			err = q.pub.Drain(ctx)
		}
		q.conn.Close()
		confirms.Merge(q.latency)
		result.Refused += q.refused
	}
	result.Confirm = summary(confirms)
	return err
}

// idleAfter is how long a stream must be silent to count as fully read. Brokers differ in how they
// report its end.
const idleAfter = time.Second

// readBack reads the stream from its first message on.
func (r *Runner) readBack(ctx context.Context, result *TrackingResult) error {
	conn, err := client.DialLeader(ctx, r.Config, r.Streams[0])
	if err != nil {
		return err
	}
	defer conn.Close()
	result.Broker = conn.Server.Properties
	reading := &reading{progress: make(chan bool, 1), ended: make(chan error, 1), published: result.Published}
	if err := reading.subscribe(ctx, conn, r.Streams[0]); err != nil {
		return fmt.Errorf("read the stream back: %w", err)
	}
	for idle := false; !idle; {
		select {
		case all := <-reading.progress:
			idle = all
		case <-time.After(idleAfter):
			idle = true
		case err := <-reading.ended:
			return fmt.Errorf("read the stream back: %w", err)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	conn.Close() // deliver is not called after Close
	result.Readable = reading.records
	result.FirstOffset = reading.first
	result.OffsetGaps = reading.gaps
	return nil
}
