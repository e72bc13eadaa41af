package peers

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/bucket/objects/objectstest"
	"github.com/millrace/millrace/integration/harness"
)

// A job is a kind of background work of a Millrace node.
type job struct {
	name string
	// The metric grows while the job runs. It is on /metrics/streams if its name says so.
	metric string
	flags  func(*testing.T) []string
	// prepare creates the stream to measure, and gives the job its work.
	prepare func(*round) (streams []string)
}

const (
	checkpointJob = "checkpoint"
	// walFileBytes is the size of each of the write-ahead log's two files.
	walFileBytes = 32 << 20
)

func flags(list ...string) func(*testing.T) []string {
	return func(*testing.T) []string { return list }
}

var (
	retentionJob = &job{name: "retention", metric: "millrace_stream_first_offset", flags: flags(), prepare: func(r *round) []string {
		return r.createStreams(1, map[string]string{"max-length-bytes": "40000000", "stream-max-segment-size-bytes": "20000000"})
	}}
	compactionJob = &job{name: "compaction", metric: "millrace_stream_compaction_rewritten_bytes_total", prepare: storeOffsets,
		flags: flags("--tracking-interval-max", "250ms", "--tracking-interval-longest", "250ms")}
	// The scrubber reads at 20 MB/s or more, as it does by default on a node with 10 TB. Its first round is uncached.
	scrubJob = &job{name: "scrub", metric: "millrace_scrubbed_bytes_total", flags: flags("--scrub-period", "20s"), prepare: func(r *round) []string {
		fill := large
		fill.Messages = 300_000
		r.complete(r.newRunner(1, nil).Produce(r.ctx, fill))
		evict(r.t, r.dataDir)
		return r.createStreams(1, nil)
	}}
	uploadJob = &job{name: "upload", metric: "millrace_bucket_sent_bytes_total",
		flags: func(t *testing.T) []string {
			return append(objectstest.Flags(objectstest.NewServer(t).Config), "--bucket-interval", "10s")
		},
		prepare: func(r *round) []string { return r.createStreams(1, nil) }}
)

// row compares a minute beside the job with the seconds between checkpoints of row T1.
func (j *job) row(id string) row {
	node := &subject{name: "Millrace", nodes: 1, start: func(t *testing.T, _ *run, _ *subject) *broker {
		return millraceOf(harness.Start(t, j.flags(t)...))
	}}
	l := once(aMinute(1, j))
	l.peersFrom = "T1"
	return row{id, "3 MB/s for a minute, beside " + j.name, node, l, flatTail(calm1)}
}

// storeOffsets stores offsets under long names until the round ends, so that each segment needs compaction.
func storeOffsets(r *round) []string {
	streams, conn := r.createStreams(1, map[string]string{"stream-max-segment-size-bytes": "20000000"}), r.dial(r.addrs[0])
	var storing sync.WaitGroup
	storing.Go(func() {
		// The round's end is an error here. Any other one shows as a round without compaction.
		_ = pace(r.ctx, paced(single, 1500, time.Hour), func(i int, _ []byte) error {
			return conn.StoreOffset(fmt.Sprintf("%0250d", i%400), streams[0], uint64(i))
		})
	})
	r.t.Cleanup(storing.Wait)
	return streams
}

// watchJobs reads the metrics of Millrace's nodes every second, to tell when checkpoints and a job run.
func (r *round) watchJobs(j *job) (stop func() periods) {
	ctx, cancel := context.WithCancel(r.ctx)
	var all periods
	var watching sync.WaitGroup
	r.t.Cleanup(watching.Wait)
	watching.Go(func() {
		last := r.readJobs(j)
		for seconds := time.Tick(time.Second); ctx.Err() == nil; {
			select {
			case <-seconds:
			case <-ctx.Done():
			}
			now := r.readJobs(j)
			p := period{begin: last.at, end: now.at}
			if now.showsCheckpointSince(last) {
				p.jobs = append(p.jobs, checkpointJob)
				if n := len(all); n > 0 && !slices.Contains(all[n-1].jobs, checkpointJob) {
					all[n-1].jobs = append(all[n-1].jobs, checkpointJob) // the metric may be a second old
				}
			}
			if now.done > last.done {
				p.jobs = append(p.jobs, j.name)
			}
			all = append(all, p)
			last = now
		}
	})
	return func() periods {
		cancel()
		watching.Wait()
		return all
	}
}

type jobReading struct {
	at       time.Time
	walBytes []float64 // of each node
	done     float64   // the job's metric
}

func (now jobReading) showsCheckpointSince(last jobReading) bool {
	for i, bytes := range now.walBytes {
		if bytes > walFileBytes || bytes < last.walBytes[i] {
			return true
		}
	}
	return false
}

func (r *round) readJobs(j *job) jobReading {
	reading := jobReading{at: time.Now()}
	for _, n := range r.nodes {
		reading.walBytes = append(reading.walBytes, r.sumOf(n, "millrace_shared_log_bytes"))
		if j != nil {
			reading.done += r.sumOf(n, j.metric)
		}
	}
	return reading
}

// sumOf adds up all series of a metric.
func (r *round) sumOf(n *harness.Node, metric string) (sum float64) {
	path := "/metrics"
	if strings.HasPrefix(metric, "millrace_stream_") {
		path += "/streams"
	}
	text, err := n.Get(path)
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, metric) && err == nil {
			var value float64
			_, err = fmt.Sscan(line[strings.LastIndex(line, " "):], &value)
			sum += value
		}
	}
	if err != nil {
		r.t.Error(err)
	}
	return sum
}
