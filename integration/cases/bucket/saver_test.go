//go:build cases

package bucket

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/bucket"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/bucket/objects/objectstest"
	"github.com/millrace/millrace/bucket/saving"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/segstore/chunk"
)

// saver is a node that saves to a store, together with the test's own way to that store.
type saver struct {
	*rig.NumberedNode
	store objects.Store
}

// saverFlags make a node save twice a second.
func saverFlags(c objects.Config, more ...string) []string {
	return slices.Concat(objectstest.Flags(c), rig.RetainOften, []string{"--bucket-interval", "500ms", "--bucket-uploads-per-second", "50"}, more)
}

func startSaver(t *testing.T, c objects.Config, more ...string) *saver {
	t.Helper()
	return saverOf(t, harness.Start(t, saverFlags(c, more...)...), c)
}

func saverOf(t *testing.T, n *harness.Node, c objects.Config) *saver {
	t.Helper()
	s := &saver{&rig.NumberedNode{T: t, Node: n, Next: map[string]int{}}, objectstest.Open(t, c)}
	s.Connect()
	return s
}

func folderStore(t *testing.T) objects.Config { return objects.Config{URL: "file://" + t.TempDir()} }

// testStore is a store whose requests a test can disturb.
type testStore struct {
	objects.Config
	server  *objectstest.Server // or nil
	stopped *atomic.Bool        // blocks the connection to a real S3 store; or nil
}

// onBothStores runs a test with a fake S3 server, and with a folder.
func onBothStores(t *testing.T, test func(*testing.T, testStore)) {
	t.Parallel()
	t.Run("s3", func(t *testing.T) {
		t.Parallel()
		server := objectstest.NewServer(t)
		test(t, testStore{Config: server.Config, server: server})
	})
	t.Run("folder", func(t *testing.T) {
		t.Parallel()
		folder := filepath.Join(t.TempDir(), "mounted")
		harness.Must(t, os.Mkdir(folder, 0o700))
		test(t, testStore{Config: objects.Config{URL: "file://" + folder}})
	})
}

// stop lets all requests fail until the result is called. A folder is away, as if it was not mounted.
func (s testStore) stop(t *testing.T) (start func()) {
	if s.server != nil {
		s.server.Intercept(objectstest.Down)
		return func() { s.server.Intercept(nil) }
	}
	if s.stopped != nil {
		s.stopped.Store(true)
		return func() { s.stopped.Store(false) }
	}
	folder := strings.TrimPrefix(s.URL, "file://")
	harness.Must(t, os.Rename(folder, folder+"-away"))
	return func() { harness.Must(t, os.Rename(folder+"-away", folder)) }
}

// intercept concerns only the fake server.
func (s testStore) intercept(handle func(http.ResponseWriter, *http.Request, http.Handler)) {
	if s.server != nil {
		s.server.Intercept(handle)
	}
}

// run runs a command, and checks its exit code and parts of its output.
func (s *saver) run(code int, line string, parts ...string) string {
	s.T.Helper()
	return s.Node.Run(s.T, strings.Fields(line)...).Want(code, parts...)
}

// awaitSaved waits until the bucket has all of a stream.
func (s *saver) awaitSaved(stream string) (found bucket.StreamStatus) {
	s.T.Helper()
	rig.Retry(s.T, 2*rig.UsableWithin, func() error {
		var status bucket.Status
		err := s.Node.Call("GET", bucket.Path, nil, &status)
		if at := slices.IndexFunc(status.Streams, func(x bucket.StreamStatus) bool { return x.Stream == stream }); at >= 0 {
			found = status.Streams[at]
		}
		if err == nil && found.State == bucket.Saved && found.Next < uint64(s.Next[stream]) {
			return fmt.Errorf("V1: %s counts as saved, but ends before %d: %+v", stream, s.Next[stream], status)
		}
		if err != nil || found.State != bucket.Saved {
			return fmt.Errorf("%s is not saved up to %d: %+v, %v", stream, s.Next[stream], status, err)
		}
		return nil
	})
	return found
}

// create makes a stream once the cluster holds a lease. Before that, saving would begin with a new epoch.
func (s *saver) create(stream string, pairs ...string) chunk.Incarnation {
	s.T.Helper()
	rig.Eventually(s.T, "the first manifest", func() bool {
		return slices.ContainsFunc(s.keys(""), func(key string) bool { return strings.Contains(key, layout.ManifestsPrefix) })
	})
	s.Create(stream, pairs...)
	return s.incarnation(stream)
}

func (s *saver) incarnation(stream string) (i chunk.Incarnation) {
	s.T.Helper()
	harness.Must(s.T, i.UnmarshalText([]byte(s.Describe(stream).Incarnation)))
	return i
}

// fill publishes enough for one part, several times.
func (s *saver) fill(stream string, parts int) {
	s.T.Helper()
	for range parts {
		s.Units(stream, 5)
		s.awaitSaved(stream)
	}
}

func (s *saver) folder() objects.Store {
	s.T.Helper()
	return objects.Within(s.store, rig.GetJSON[bucket.Status](s.T, s.Node, bucket.Path).Folder)
}

func (s *saver) keys(prefix string) (keys []string) {
	s.T.Helper()
	for o, err := range s.store.List(s.T.Context(), prefix, "", 0) {
		harness.Must(s.T, err)
		keys = append(keys, o.Key)
	}
	return keys
}

func (s *saver) objectsOf(stream chunk.Incarnation) *layout.Objects {
	s.T.Helper()
	v, err := saving.ListStream(s.T.Context(), s.folder(), stream)
	harness.Must(s.T, err)
	return v.Of(stream)
}

func (s *saver) download(key string) []byte {
	s.T.Helper()
	body, err := s.folder().Get(s.T.Context(), key, 0, objects.ToEnd)
	harness.Must(s.T, err)
	defer body.Close()
	data, err := io.ReadAll(body)
	harness.Must(s.T, err)
	return data
}

// readRestorePoint gives visit each message of a restore point and its parts once, from the bucket alone.
func (s *saver) readRestorePoint(o *layout.Objects, point layout.RestorePoint, visit func(offset uint64, body []byte)) *archive.Contents {
	s.T.Helper()
	next, folder := point.First, s.folder()
	each := func(c *archive.Chunk) error {
		header := chunk.Header{Type: chunk.User, BaseOffset: c.BaseOffset, Entries: c.Entries, Records: c.Records}
		for entries := header.EntriesIn(c.Data); entries.Next(); {
			if e := entries.Entry(); e.Offset >= next && e.Offset < point.Next {
				visit(uint64(e.Offset), e.Body)
				next = e.Offset + 1
			}
		}
		return nil
	}
	parts, _ := layout.Cover(o.Parts, point.First, point.From)
	for _, p := range parts {
		_, err := saving.ReadPart(s.T.Context(), folder, p, each)
		harness.Must(s.T, err)
	}
	contents, err := saving.ReadRestorePoint(s.T.Context(), folder, point, each)
	harness.Must(s.T, err)
	return contents
}

// wantNumbered fails unless a restore point has exactly the numbered messages from first up to next.
func (s *saver) wantNumbered(o *layout.Objects, point layout.RestorePoint, first, next int) *archive.Contents {
	s.T.Helper()
	contents := s.readRestorePoint(o, point, func(offset uint64, body []byte) {
		if offset != uint64(first) || !strings.HasSuffix(string(body), string(rig.NumberedMessage(first))) {
			s.T.Fatalf("M3: the bucket has %.20q at offset %d, and %d is due", body, offset, first)
		}
		first++
	})
	if first != next {
		s.T.Fatalf("V1: the bucket ends at %d, want %d", first, next)
	}
	return contents
}

// wantSaved is wantNumbered for the last restore point and the whole stream.
func (s *saver) wantSaved(stream string, i chunk.Incarnation) *archive.Contents {
	s.T.Helper()
	status, o := s.awaitSaved(stream), s.objectsOf(i)
	point, _ := o.LastRestorePoint()
	if want := uint64(s.Next[stream]) - status.First; status.Messages != want {
		s.T.Errorf("V1: the status counts %d messages, want %d", status.Messages, want)
	}
	return s.wantNumbered(o, point, int(status.First), s.Next[stream])
}
