//go:build cases

package bucket

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects/objectstest"
	"github.com/millrace/millrace/bucket/saving"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/mirror"
)

var keepBriefly = append([]string{"--bucket-keep-deleted", "1s"}, smallDisk...)

// awaitLeases waits for some intervals. With keepBriefly, eight let the sweep delete all that has expired by now.
func (s *saver) awaitLeases(count int) {
	s.T.Helper()
	folder, seen := s.folder(), uint64(0)
	for range count + 1 {
		rig.Eventually(s.T, "another claim", func() bool {
			v, err := saving.List(s.T.Context(), folder)
			if err != nil || len(v.Leases) == 0 || v.Leases[0].Serial <= seen {
				return false
			}
			seen = v.Leases[0].Serial
			return true
		})
	}
}

// The operator resumes at a mistyped URL, even against the refusal, and then corrects it.
func TestMistake_resumeAtTheWrongPlace(t *testing.T) {
	t.Parallel()
	config := folderStore(t)
	s := startSaver(t, config, keepBriefly...)
	s.create("orders")
	s.fill("orders", 2)
	s.awaitHistory(s.Node, "orders")
	moveTo := func(url string) {
		s.Node.AddArgs("--bucket-url", url)
		s.Restart(func() { s.Node.Stop() })
		rig.AwaitProblem(t, s.Node, "bucket_halted")
	}
	moveTo(folderStore(t).URL)
	s.run(7, "bucket resume --yes", "lacks offsets 0 to", "--accept loss")
	s.run(0, "bucket resume --yes --accept-loss", "accepts offsets 0 to")
	s.wantWhole(s.Node, "orders", int(s.awaitSaved("orders").LostOffsets))
	moveTo(config.URL)
	s.run(0, "bucket resume --yes", "loses nothing")
	s.awaitLeases(8)
	s.wantWhole(s.Node, "orders", 0)
	s.run(0, "bucket verify --read")
}

// A lifecycle rule archives the parts. The operator resumes, and thaws them, which leaves their class as it is.
func TestMistake_archivedParts(t *testing.T) {
	t.Parallel()
	server := objectstest.NewServer(t)
	s := startSaver(t, server.Config, keepBriefly...)
	s.create("orders")
	s.fill("orders", 2)
	s.awaitSomeHistory("orders")
	part := regexp.MustCompile(`/parts/[^<]*</Key>`)
	thawed := func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if !r.URL.Query().Has("list-type") {
			store.ServeHTTP(w, r)
			return
		}
		list := httptest.NewRecorder()
		store.ServeHTTP(list, r)
		body := bytes.ReplaceAll(list.Body.Bytes(), []byte("<StorageClass>STANDARD</StorageClass>"), nil)
		_, _ = w.Write(part.ReplaceAll(body, []byte("$0<StorageClass>GLACIER</StorageClass>")))
	}
	server.Intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if r.Method == http.MethodGet && strings.Contains(r.URL.Path, layout.PartsPrefix) {
			objectstest.Archived(w, r, store)
		} else {
			thawed(w, r, store)
		}
	})
	s.run(8, "bucket verify --read", "is archived")
	s.run(0, "bucket resume --yes --read")
	server.Intercept(thawed)
	s.awaitLeases(8)
	s.wantWhole(s.Node, "orders", 0)
}

// A stream is deleted, declared again, deleted again and undeleted, all between two manifests.
func TestMistake_undeleteAfterANamesake(t *testing.T) {
	t.Parallel()
	config := folderStore(t)
	s := startSaver(t, config, "--bucket-interval", "5s")
	original := s.create("orders")
	s.Publish("orders", 200)
	s.awaitManifest(1)
	s.run(0, "stream delete orders --yes")
	namesake := s.create("orders")
	s.Node.Publish(t, "orders", []byte("other"))
	s.run(0, "stream delete orders --yes --now")
	s.run(0, "stream undelete orders")
	s.awaitSaved("orders")
	s.restore(config, s.folderName(), "--only orders --as copy --dry-run").WantData("R3", original.String(), "200 messages", "--incarnation "+namesake.String())
}

// One byte changes in a part that only the bucket has.
func TestMistake_corruptOldPart(t *testing.T) {
	t.Parallel()
	config := folderStore(t)
	s := startSaver(t, config, smallDisk...)
	orders := s.create("orders")
	s.fill("orders", 4)
	s.awaitHistory(s.Node, "orders")
	part := s.objectsOf(orders).Parts[1]
	data, lost := s.download(part.Key()), layout.Range{First: part.First, Next: part.Next}.String()
	data[200] ^= 1
	harness.Must(t, s.folder().Put(t.Context(), part.Key(), data))
	s.run(8, "bucket verify --read", lost)
	s.run(8, "bucket resume --yes", "lacks "+lost, "--accept loss")
	s.Units("orders", 10)
	s.awaitHistory(s.Node, "orders") // saving and eviction go on
	cat(t, config, "orders").Want(1, lost)

	remedy := rig.AwaitProblem(t, s.Node, "bucket_damaged")
	remedy.Run("bucket resume --yes --accept-loss", "accepts "+lost)
	remedy.Ends()
	s.awaitComplete(orders, instant(t))
	left := s.Next["orders"] - int(part.Next-part.First)
	wantLines(t, s.run(0, "consume orders --offset first"), left)
	wantLines(t, s.run(0, fmt.Sprint("consume orders --offset ", part.First+1)), left-int(part.First))
	wantLines(t, cat(t, config, "orders").Want(8, "accepted as lost"), left)
	s.restore(config, s.folderName(), "--only orders --as restored").Want(8, lost)
	file := filepath.Join(t.TempDir(), "orders.stream")
	s.run(8, "stream export orders --dry-run "+file, "accepted as lost")
	s.run(8, "stream export orders "+file, "accepted as lost", fmt.Sprintf("from %d to %d", part.First, part.Next-1))
	s.run(8, "backup "+t.TempDir(), "accepted as lost")
	harness.Must(t, os.Rename(file, file+".partial")) // as after an interruption
	wantLines(t, s.run(0, "consume restored --offset first"), left)

	data[200] ^= 1
	harness.Must(t, s.folder().Put(t.Context(), part.Key(), data))
	s.wantWhole(s.Node, "orders", 0)
	s.run(0, "stream export orders -o yaml "+file, fmt.Sprint("messages: ", s.Next["orders"]))
}

// A mirror skips an accepted loss, and then the part returns to the source.
func TestMistake_mirrorLacksWhatHasReturned(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]struct{ takenOver, newest, trimmed, unnoticed bool }{
		"noticed by the source":           {},
		"not yet noticed":                 {unnoticed: true},
		"the mirror has earlier messages": {trimmed: true},
		"after a take-over":               {takenOver: true},
		"the newest part of a take-over":  {takenOver: true, newest: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			config := folderStore(t)
			s := startSaver(t, config, smallDisk...)
			orders := s.create("orders")
			s.fill("orders", 6)
			s.Publish("orders", 1)
			s.awaitSaved("orders")
			s.awaitHistory(s.Node, "orders")
			parts, next := s.objectsOf(orders).Parts, uint64(s.Next["orders"])
			lost := parts[3]
			if row.newest {
				lost = parts[len(parts)-1]
			}
			data := s.download(lost.Key())
			folder := s.folder()
			if row.takenOver {
				s.Node.Kill()
			}
			harness.Must(t, folder.Delete(t.Context(), lost.Key()))
			if row.takenOver {
				s = startSaver(t, config, smallDisk...)
				s.restore(config, "", takeOver).Want(8, "took over 1 stream")
				s.Publish("orders", 1)
				next = s.Describe("orders").NextOffset
			}
			s.run(0, "bucket resume --yes --accept-loss")
			rig.Site{T: t, Node: s.Node}.Run("user add mover --tags administrator")
			site := rig.Site{T: t, Node: startSaver(t, folderStore(t), smallDisk...).Node}
			site.Run("mirror create dr --all --from-http=" + strings.Replace(s.Node.HTTP, "//", "//mover@", 1))
			site.Await("orders", mirror.CaughtUp, next)
			if row.trimmed {
				s.run(0, fmt.Sprint("stream trim orders --yes --before ", parts[2].First))
			}
			site.Run("mirror switch dr --dry-run")

			harness.Must(t, folder.Put(t.Context(), lost.Key(), data))
			if !row.unnoticed {
				s.run(0, "bucket verify")
			}
			site.Expect(7, fmt.Sprintf("lacks at least %d messages that the source had accepted as lost", lost.Next-lost.First), "mirror switch dr --shorten-retention")
		})
	}
}

// A restore of a deleted stream outlasts bucket.keep_deleted: first while it checks, and then while it is interrupted.
func TestMistake_slowRestoreIntoItself(t *testing.T) {
	t.Parallel()
	server := objectstest.NewServer(t)
	s := startSaver(t, server.Config, "--bucket-keep-deleted", "1s")
	orders := s.create("orders")
	s.fill("orders", 1)
	at := instant(t)
	s.awaitComplete(orders, at)
	flags := fmt.Sprint("--only orders --as copy --until @", at)
	reached, release, sending := make(chan struct{}, 1), make(chan struct{}), make(chan struct{}, 1)
	server.Intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if r.Method == http.MethodGet && strings.Contains(r.URL.Path, layout.PartsPrefix) {
			wait.Signal(reached)
			select {
			case <-release:
			case <-t.Context().Done():
			}
		}
		store.ServeHTTP(w, r)
	})
	addr := s.proxy("append", func(w http.ResponseWriter) {
		wait.Signal(sending)
		w.WriteHeader(http.StatusServiceUnavailable)
	})
	restore := harness.StartCommand(t, nil, reading(server.Config, "restore", "", flags+" --addr "+addr)...)
	await := func(step chan struct{}) {
		select {
		case <-step:
		case <-restore.Exited():
			t.Fatalf("the restore has ended: %s", restore.Finish().Text())
		}
	}
	await(reached)
	s.run(0, "stream delete orders --now --yes")
	s.awaitLeases(13) // longer than one pause of the sweep
	close(release)
	await(sending)
	restore.Signal(syscall.SIGKILL)
	s.run(8, "status", "nothing is deleted there")
	s.awaitLeases(13)
	s.restore(server.Config, "", flags+" --dry-run").Want(0, "only sure to last until 2")
	s.restore(server.Config, "", flags).WantData("R3", fmt.Sprint(s.Next["orders"], " messages"))
	s.awaitLeases(10)
	rig.Eventually(t, "the sweep", func() bool { return len(s.objectsOf(orders).Parts) == 0 })
}

func TestMistake_listOfStreams(t *testing.T) {
	t.Parallel()
	s := startSaver(t, folderStore(t), "--bucket-streams", "orders,payments")
	s.create("orders")
	s.run(8, "bucket status", "matches no stream", "orders|payments")
	s.run(0, "bucket check", "matches no stream")
	rig.AwaitProblem(t, s.Node, "bucket_unmatched")
}
