package pipeline

import (
	"cmp"
	"context"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/history"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire/amqp"
)

// In these tests the surviving state is older than what the running sinks have read, so a reused
// offset makes them skip. One sink is away from before that state, so it misses every invoice that
// is lost and not written again.

// skew is how much newer the surviving orders are than the surviving invoices, at least.
const skew = 500 * time.Millisecond

// The same backup is restored twice, with work in between.
func TestPipeline_restoreFromFolder(t *testing.T) {
	t.Parallel()
	s := startScenario(t, 1, "--stream-loopback-users", "nobody") // guest makes the backup through a proxy
	s.stop(away, errShutdown)
	folder := t.TempDir()
	s.site.Run("backup --addr", s.site.slowFor(partitions[0]), folder)
	for range 2 {
		fresh := s.newSite(1)
		s.loseSite()
		s.resume(fresh, decode[report]([]byte(fresh.Run("restore -o json", folder))))
	}
	s.finishWithLoss()
}

// slowFor returns a proxy for the HTTP API that delays a backup's calls about one stream.
func (s *site) slowFor(stream string) string {
	incarnation := s.describe(stream).Incarnation
	target, err := url.Parse(s.HTTP)
	harness.Must(s.T, err)
	proxy := httputil.NewSingleHostReverseProxy(target)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.String(), incarnation) {
			time.Sleep(skew)
		}
		proxy.ServeHTTP(w, r)
	}))
	s.T.Cleanup(server.Close)
	return server.URL
}

// A small budget for uploads makes the streams take turns. The bucket survives as it was at a
// moment when orders had been saved after the invoices.
func TestPipeline_restoreFromBucket(t *testing.T) {
	t.Parallel()
	bucket := t.TempDir()
	s := startScenario(t, 1, append(bucketArgs(bucket), "--bucket-uploads-per-second", "2")...)
	s.stop(away, errShutdown)
	began := time.Now()
	fresh := s.newSite(1)
	var surviving string
	rig.Within(t, "the saved orders are newer than the invoices", timeout, func() bool {
		surviving = t.TempDir()
		s.site.Pause()
		err := os.CopyFS(surviving, os.DirFS(bucket))
		s.site.Continue()
		dryRun := fresh.Node.Run(t, "restore", "--dry-run", "-o", "json", "file://"+surviving)
		return err == nil && dryRun.Code == 0 && decode[report]([]byte(dryRun.Out)).skewedAfter(began)
	})
	s.loseSite()
	s.resume(fresh, decode[report]([]byte(fresh.Run("restore -o json", "file://"+surviving))))
	s.finishWithLoss()
}

// All three nodes lose their disks, and old invoices are only in the bucket. The take-over is refused while they
// run. It is then killed with some streams filled, and repeated.
func TestPipeline_takeOver(t *testing.T) {
	t.Parallel()
	bucket := t.TempDir()
	args := slices.Concat(bucketArgs(bucket), rig.RetainOften, []string{"--bucket-local-max-age", "1s"})
	s := startScenario(t, 3, args...)
	s.stop(away, errShutdown)
	for range 5 { // enough for a part
		s.site.publish(invoices, strings.Repeat("x", 60<<10))
	}
	fresh := s.newSite(3, args...)
	command := []string{"restore", "file://" + bucket, "--take-over", "--yes", "-o", "json"}
	s.site.await("has a history", []string{invoices}, func(now admin.Stream) bool { return now.History.Messages > 0 })
	fresh.Node.Run(t, command...).Want(7, "another cluster still writes")

	// The folder survives as it was some time before the loss. The copy takes each restore point before its parts.
	folder := filepath.Join(bucket, rig.GetJSON[struct{ Folder string }](t, s.site.Node, "/api/v1/bucket").Folder)
	var surviving string
	rig.Retry(t, timeout, func() error {
		surviving = filepath.Join(t.TempDir(), "folder")
		return os.CopyFS(surviving, os.DirFS(folder))
	})
	s.loseSite()
	harness.Must(t, os.RemoveAll(folder))
	harness.Must(t, os.Rename(surviving, folder))
	fresh.killAtCall("/append", 3, command)
	s.resume(fresh, decode[report]([]byte(fresh.Node.Run(t, command...).Want(0))))
	if fresh.describe(invoices).History.Messages == 0 {
		t.Error("the take-over has copied the history")
	}
	s.finishWithLoss()
	fresh.Run("bucket verify --read")
}

// killAtCall runs a command, and kills it when it makes a call for the nth time.
func (s *site) killAtCall(suffix string, nth int64, words []string) {
	target, err := url.Parse(s.HTTP)
	harness.Must(s.T, err)
	proxy := httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) }}
	var calls atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, suffix) && calls.Add(1) >= nth {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	defer server.Close()
	command := harness.StartCommand(s.T, nil, append(words, "--addr", server.URL)...)
	rig.Within(s.T, "the call "+suffix, timeout, func() bool { return calls.Load() >= nth })
	command.Signal(syscall.SIGKILL)
	<-command.Exited()
}

// The surviving node first loses the leader of the invoices, and later that of the orders.
func TestPipeline_clusterRecover(t *testing.T) {
	t.Parallel()
	s := startScenario(t, 3)
	s.stop(away, errShutdown)
	nodes := s.site.cluster.Nodes
	survivor := nodes[2]
	s.site.lead(nodes[0], partitions...)
	s.site.lead(nodes[1], invoices)
	s.front.Route(nodes[:2]...)
	s.flow()
	s.site.network.CutBoth(nodes[1], survivor)
	for range 2 { // the second round's orders carry the first round's offsets to the survivor
		s.flow()
	}
	survivor.Kill()
	s.loseSite()
	printed := harness.Run(t, "cluster", "recover", "--data-dir", survivor.DataDir, "--i-understand-data-loss", "-o", "json")
	survivor.Restart()
	s.site.Node = survivor
	s.site.cluster.Nodes = nodes[2:]
	s.resume(s.site, decode[report]([]byte(printed)))
	s.finishWithLoss()
}

// The line to the standby fails some time before the first site does.
func TestPipeline_forcedPromotion(t *testing.T) {
	t.Parallel()
	s := startScenario(t, 1)
	s.stop(away, errShutdown)
	standby := s.newStandby(1)
	line := standby.follow(s.site)
	s.flow()
	line.SetRoundTrip(time.Hour)
	s.loseSite()
	s.resume(standby, report{Streams: decode[[]reportedStream]([]byte(standby.Run("mirror promote --force -o json", feed)))})
	s.finishWithLoss()
}

// report is what a restore, a recovery or a promotion prints.
type report struct {
	Streams       []reportedStream
	Ahead         []consumerAhead `json:"consumers_ahead"`
	CompleteUntil time.Time       `json:"complete_until"`
}

type reportedStream struct {
	Name, Stream string          // one of them is set
	End          *uint64         `json:"next_offset"`
	SavedMillis  int64           `json:"saved_ms"`
	Ahead        []consumerAhead `json:"consumers_ahead"`
}

type consumerAhead struct{ Reference, Rewind string }

// skewedAfter reports whether a bucket is complete up to a time, and has saved orders after the invoices.
func (r report) skewedAfter(began time.Time) bool {
	saved := map[string]int64{}
	for _, stream := range r.Streams {
		saved[stream.Name] = stream.SavedMillis
	}
	return r.CompleteUntil.After(began) && slices.ContainsFunc(partitions, func(name string) bool {
		return saved[name] >= saved[invoices]+skew.Milliseconds()
	})
}

// loseSite lets the programs work beyond the surviving state, and then kills all nodes. A confirm
// names no offset, so it first records where the orders were.
func (s *scenario) loseSite() {
	for range 3 {
		s.flow()
	}
	s.front.Route()
	ctx, cancel := context.WithTimeout(s.t.Context(), timeout)
	defer cancel()
	for _, partition := range partitions {
		harness.Must(s.t, rig.ReadRecords(ctx, s.site.Connect(), partition, rig.FromFirst, s.site.describe(partition).NextOffset, func(r client.Record) error {
			body, _ := amqp.Body(r.Message)
			s.record(history.Step{Kind: history.Located, Order: decode[document](body).Order, Stream: partition, Offset: uint64(r.Offset)})
			return nil
		}))
	}
	for _, n := range s.site.cluster.Nodes {
		n.Kill()
	}
	s.stop(otherConsumer, errKilled) // as all three commands advise
}

// resume does what a command has advised, and points the programs at the surviving site. Those of
// our Client have kept running, unless the command names them.
func (s *scenario) resume(at *site, printed report) {
	ahead := printed.Ahead
	for _, stream := range printed.Streams {
		s.record(history.Step{Kind: history.Shortened, Stream: cmp.Or(stream.Name, stream.Stream), Offset: *stream.End})
		ahead = append(ahead, stream.Ahead...)
	}
	for _, named := range ahead {
		for _, program := range s.having(consumer) {
			inGroup := named.Reference == billing && program.is(worker)
			if inGroup || named.Reference == program.name {
				program.stop(errKilled)
			}
		}
		s.t.Log("the operator runs", named.Rewind)
		at.Run(strings.TrimPrefix(named.Rewind, "millrace "))
	}
	s.moveTo(at)
	// The other clients return last, when new invoices may have taken offsets that they have passed.
	for _, later := range []trait{away | otherConsumer, away} {
		for _, program := range s.having(consumer) {
			if !program.is(later) {
				program.start()
			}
		}
		s.flow()
	}
}

func (s *scenario) finishWithLoss() {
	s.t.Helper()
	if s.finish().Lost == 0 {
		s.t.Error("the disaster has cost no order, so it shows nothing")
	}
}
