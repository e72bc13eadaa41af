package pipeline

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/history"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire/amqp"
)

// Both sites are lost while the standby's mirror of the invoices is stuck, and a new cluster takes over the
// standby's bucket. A mirror that has stopped leaves no complete checkpoint, so the operator must rewind.
func TestPipeline_takeOverOfAStandby(t *testing.T) {
	t.Parallel()
	for name, stops := range map[string]bool{"lagging": false, "stopped": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, folder := startScenario(t, 1), t.TempDir()
			s.stop(away, errShutdown)
			s.site.Run("user add mover --tags administrator")
			standby := s.newSite(1, bucketArgs(folder)...)
			addr, block := s.site.failingFor(invoices, stops)
			standby.Run("mirror create " + feed + " --all --from-http http://mover@" + addr)
			standby.Run("mirror status --wait", feed)
			s.flow()
			block()
			standby.awaitWorkers(s.site)
			standby.awaitComplete(folder)
			standby.Kill()
			s.loseSite()

			fresh := s.newSite(1, bucketArgs(folder)...)
			printed := decode[report]([]byte(fresh.Run("restore --take-over --yes -o json", "file://"+folder)))
			if named := len(printed.Ahead) > 0; named != stops {
				t.Errorf("the take-over names the consumers %v", printed.Ahead)
			}
			s.resume(fresh, printed)
			s.finishWithLoss()
		})
	}
}

// failingFor returns a proxy for the HTTP API. After block, a mirror's calls about one stream fail. With stops they
// reach an empty namesake instead, so that the mirror has diverged.
func (s *site) failingFor(stream string, stops bool) (addr string, block func()) {
	s.Run("vhost add other")
	s.Run("stream create --vhost other", stream)
	namesake := rig.GetJSON[admin.Stream](s.T, s.Node, "/api/v1/streams/other/"+stream).Incarnation
	incarnation := s.describe(stream).Incarnation
	target, err := url.Parse(s.HTTP)
	harness.Must(s.T, err)
	proxy := httputil.NewSingleHostReverseProxy(target)
	var blocked atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.HasSuffix(r.URL.Path, "/fetch"): // each mirror then makes its own calls
			http.NotFound(w, r)
		case blocked.Load() && stops:
			r.URL.RawQuery = strings.ReplaceAll(r.URL.RawQuery, incarnation, namesake)
			proxy.ServeHTTP(w, r)
		case blocked.Load() && r.URL.Query().Get("incarnation") == incarnation:
			w.WriteHeader(http.StatusServiceUnavailable)
		default:
			proxy.ServeHTTP(w, r)
		}
	}))
	s.T.Cleanup(server.Close)
	return server.Listener.Addr().String(), func() { blocked.Store(true) }
}

// awaitWorkers waits until the workers' stored offsets here have passed orders that a source has yet to get.
func (s *site) awaitWorkers(source *site) {
	conn := s.Connect()
	for partition, end := range source.awaitNew(partitions...) {
		rig.Within(s.T, "a new offset in "+partition, timeout, func() bool {
			stored, err := conn.QueryOffset(s.T.Context(), billing, partition)
			return err == nil && stored > end
		})
	}
}

// awaitComplete waits until a bucket is complete up to a restore point of each stream that is taken after the call.
// It returns the time of the call.
func (s *site) awaitComplete(dir string) time.Time {
	now := time.Now()
	claims := filepath.Join(s.folderIn(dir), "claims", "*")
	rig.Within(s.T, "a claim that covers the time", timeout, func() bool {
		var claim struct {
			Interval int64
			Manifest struct{ Complete int64 }
			Streams  map[string]struct{ Complete int64 }
		}
		files, _ := filepath.Glob(claims)
		if len(files) == 0 {
			return false
		}
		packed, _ := os.ReadFile(files[0]) // the cluster may have replaced it
		if text, err := gzip.NewReader(bytes.NewReader(packed)); err != nil || json.NewDecoder(text).Decode(&claim) != nil {
			return false
		}
		complete := claim.Manifest.Complete
		for _, stream := range claim.Streams {
			complete = min(complete, stream.Complete)
		}
		return len(claim.Streams) >= len(Streams) && complete > now.UnixMilli()+2*claim.Interval
	})
	return now
}

func (s *site) folderIn(dir string) string {
	return filepath.Join(dir, rig.GetJSON[struct{ Folder string }](s.T, s.Node, "/api/v1/bucket").Folder)
}

// The first cluster dies after it has uploaded newer orders than invoices. A second one takes over, and is lost too.
// Its bucket is restored to times around the first outage, and the programs continue from the one inside it.
func TestPipeline_restoreAroundAnOutage(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := startScenario(t, 1, bucketArgs(dir)...)
	s.stop(away, errShutdown)
	s.site.awaitComplete(dir)
	before, folder := s.site.awaitComplete(dir), s.site.folderIn(dir)
	var early string
	rig.Retry(t, timeout, func() error {
		early = t.TempDir()
		return os.CopyFS(early, os.DirFS(folder))
	})
	s.site.awaitWorkers(s.site)
	s.site.awaitComplete(dir)
	incarnation := s.site.describe(invoices).Incarnation
	s.loseSite()
	revert(t, folder, early, "claims", "cuts/"+incarnation+"*", "parts/"+incarnation)
	inside := time.Now()

	second := s.newSite(1, bucketArgs(dir)...)
	printed := decode[report]([]byte(second.Run("restore --take-over --yes -o json", "file://"+dir)))
	justAfter := time.Now() // the streams' last restore points may still be those of the first cluster
	s.resume(second, printed)
	after := second.awaitComplete(dir)
	s.loseSite()

	until := func(at time.Time) string {
		return fmt.Sprintf("restore file://%s -o json --until @%d", folder, at.UnixMilli())
	}
	for _, at := range []time.Time{before, printed.CompleteUntil, justAfter, after} {
		restored := s.newSite(1)
		restored.Run(until(at))
		restored.wantInvoices(at)
		restored.Kill()
	}
	third := s.newSite(1)
	third.Expect(7, "", until(inside))
	inexact := decode[report]([]byte(third.Run(until(inside), "--inexact")))
	if !inexact.CompleteUntil.Equal(printed.CompleteUntil) {
		t.Errorf("the bucket is called complete up to %v, and the take-over said %v", inexact.CompleteUntil, printed.CompleteUntil)
	}
	s.resume(third, inexact)
	s.finishWithLoss()
}

// revert replaces the files that match some patterns by those of an earlier copy of their folder.
func revert(t *testing.T, folder, earlier string, patterns ...string) {
	for _, pattern := range patterns {
		newer, _ := filepath.Glob(filepath.Join(folder, pattern))
		for _, file := range newer {
			harness.Must(t, os.RemoveAll(file))
		}
		older, _ := filepath.Glob(filepath.Join(earlier, pattern))
		for _, file := range older {
			harness.Must(t, os.Rename(file, folder+strings.TrimPrefix(file, earlier)))
		}
	}
}

// wantInvoices checks the pipeline's rule without its programs: each order that the workers have passed has an invoice.
func (s *site) wantInvoices(at time.Time) {
	conn := s.Connect()
	read := func(stream string) map[history.Order]uint64 {
		offsets := map[history.Order]uint64{}
		harness.Must(s.T, rig.ReadRecords(s.T.Context(), conn, stream, rig.FromFirst, s.describe(stream).NextOffset, func(r client.Record) error {
			body, _ := amqp.Body(r.Message)
			offsets[decode[document](body).Order] = uint64(r.Offset)
			return nil
		}))
		return offsets
	}
	invoiced, passed := read(invoices), 0
	for _, partition := range partitions {
		stored, err := conn.QueryOffset(s.T.Context(), billing, partition)
		for order, offset := range read(partition) {
			if err != nil || offset > stored {
				continue
			}
			passed++
			if _, has := invoiced[order]; !has {
				s.T.Errorf("at %v the workers have passed %+v, which has no invoice", at, order)
			}
		}
	}
	if passed == 0 {
		s.T.Errorf("at %v the workers have lost their offsets", at)
	}
}
