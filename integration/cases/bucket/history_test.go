//go:build cases

package bucket

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/console"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/bucket/objects/objectstest"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

const (
	localBytes = 128 << 10
	// keptBytesMax allows for the messages that are too few for a part, and for the unit in which they begin.
	keptBytesMax = 256<<10 + rig.UnitMessages*1100
	ordersPath   = "/api/v1/streams/%2F/orders"
)

var smallDisk = []string{"--bucket-local-max-bytes", fmt.Sprint(localBytes)}

// fillSmall is fill with several chunks in each unit.
func (s *saver) fillSmall(stream string, parts int) {
	s.T.Helper()
	for range parts {
		for range 15 {
			s.Publish(stream, rig.UnitMessages/3)
		}
		s.awaitSaved(stream)
	}
}

// awaitHistory waits until a node's disk keeps to the local limit, and returns its stats.
func (s *saver) awaitHistory(n *harness.Node, stream string) (stats admin.Stream) {
	s.T.Helper()
	rig.Retry(s.T, rig.UsableWithin, func() error {
		stats = admin.Stream{}
		err := n.Call("GET", "/api/v1/streams/%2F/"+stream+"?node="+n.Name, nil, &stats)
		if err == nil && stats.NextOffset != uint64(s.Next[stream]) {
			return fmt.Errorf("M3: %s has %+v, want the next offset %d", n.Name, stats.LogStats, s.Next[stream])
		}
		if err != nil || stats.History.Messages == 0 || stats.Bytes.User > keptBytesMax {
			return fmt.Errorf("%s has %+v: %v", n.Name, stats.LogStats, err)
		}
		return nil
	})
	return stats
}

// awaitSomeHistory waits until only the bucket has some of a stream's messages.
func (s *saver) awaitSomeHistory(stream string) {
	s.T.Helper()
	rig.Eventually(s.T, "a history of "+stream, func() bool { return s.Describe(stream).History.Messages > 0 })
}

// wantWhole reads a stream on a node, and fails unless it has every numbered message from first on.
func (s *saver) wantWhole(n *harness.Node, stream string, first int) {
	s.T.Helper()
	harness.Must(s.T, readWhole(s.Context(), rig.Dial(s.T, n), stream, first, s.Next[stream]))
}

var errWrongMessage = errors.New("I9: a wrong message")

func readWhole(ctx context.Context, conn *client.Conn, stream string, due, next int) error {
	return rig.ReadRecords(ctx, conn, stream, rig.FromFirst, uint64(next), func(r client.Record) error {
		if int(r.Offset) != due || !slices.Equal(r.Message, rig.NumberedMessage(due)) {
			return fmt.Errorf("%w: offset %d has %.20q, and %d is due", errWrongMessage, r.Offset, r.Message, due)
		}
		due++
		return nil
	})
}

// wantStarts subscribes at random offsets and times, and at the other positions.
func (s *saver) wantStarts(n *harness.Node, all []rig.Message, count int) {
	s.T.Helper()
	const connections = 4
	var readers sync.WaitGroup
	defer readers.Wait()
	check := func(conn *client.Conn, from wire.OffsetSpec, want rig.Message) {
		var got []client.Record
		err := rig.ReadRecords(s.T.Context(), conn, "orders", from, 0, func(r client.Record) error {
			got = append(got, client.Record{Offset: r.Offset, Timestamp: r.Timestamp, Message: slices.Clone(r.Message)})
			return nil
		})
		if err != nil || uint64(got[0].Offset) != want.Offset || int64(got[0].Timestamp) != want.Timestamp || !slices.Equal(got[0].Message, rig.NumberedMessage(int(want.Offset))) {
			s.T.Errorf("%s%s begins %+v with %d records, want %+v: %v", rig.IfAnswered("V10", err), n.Name, from, len(got), want, err)
		}
	}
	for range connections {
		conn := rig.Dial(s.T, n)
		readers.Go(func() {
			check(conn, rig.FromFirst, all[0])
			for range count / connections / 2 {
				m := all[rand.IntN(len(all))]
				check(conn, wire.FromOffset(m.Offset), m)
				at := m.Timestamp - rand.Int64N(2)
				check(conn, wire.FromTimestamp(at), all[slices.IndexFunc(all, func(m rig.Message) bool { return m.Timestamp >= at })])
			}
		})
	}
}

func TestHistory_everyNode(t *testing.T) {
	onBothStores(t, func(t *testing.T, store testStore) { servesHistory(t, store.Config, 16) })
}

func TestHistory_thousandStarts(t *testing.T) {
	harness.LongCase(t)
	onBothStores(t, func(t *testing.T, store testStore) { servesHistory(t, store.Config, 1000) })
}

// servesHistory publishes ten times the local limit. A leader, a follower and a node without a replica
// serve all of it. So do a new replica, and the nodes after a restart.
func servesHistory(t *testing.T, config objects.Config, starts int) {
	c := harness.StartCluster(t, 3, saverFlags(config, smallDisk...)...)
	s := saverOf(t, c.Nodes[0], config)
	s.create("orders", "initial-cluster-size", "2")
	s.fillSmall("orders", 4)
	away := c.Nodes[slices.IndexFunc(c.Nodes, func(n *harness.Node) bool { return !slices.Contains(s.Describe("orders").Replicas, n.Name) })]
	for _, n := range c.Others(away) {
		if f := s.awaitHistory(n, "orders"); f.FirstOffset != 0 || f.Messages != f.NextOffset || f.UserBytes() < 10*localBytes {
			t.Errorf("V1: %s has %+v", n.Name, f.LogStats)
		}
	}
	all := rig.Messages(t, s.Conn, "orders", 0, uint64(s.Next["orders"]))
	for _, n := range c.Nodes {
		s.wantWhole(n, "orders", 0)
		s.wantStarts(n, all, starts)
	}

	s.run(0, "replica add orders "+away.Name)
	s.awaitHistory(away, "orders")
	for _, n := range c.Nodes {
		n.Kill()
	}
	c.Restart(c.Nodes...)
	for _, n := range c.Nodes {
		s.awaitHistory(n, "orders")
		s.wantStarts(n, all, starts)
		s.wantWhole(n, "orders", 0)
	}
}

// While the bucket is down, nothing leaves the disk. A reader of history waits, and delays nobody.
// Damage and a missing setting end its subscription. Only `bucket off` lets it skip.
func TestHistory_bucketFails(t *testing.T) { onBothStores(t, outlastsTheBucket) }

func outlastsTheBucket(t *testing.T, store testStore) {
	s := startSaver(t, store.Config, smallDisk...)
	orders := s.create("orders")
	s.fill("orders", 2)
	start := s.awaitHistory(s.Node, "orders").History.NextOffset

	startStore := store.stop(t)
	down := time.Now()
	waiting := make(chan error, 1)
	go func(next int) { waiting <- readWhole(t.Context(), s.Conn, "orders", 0, next) }(s.Next["orders"])
	unreadable := rig.AwaitProblem(t, s.Node, "bucket_unreadable")
	saved := s.Next["orders"]
	s.Units("orders", 6) // on the connection of the reader
	for _, how := range []string{"--filter eu", "--offset first -f"} {
		s.run(6, "consume orders --timeout 1s "+how, "waited for the node to read orders")
	}
	time.Sleep(5*time.Second - time.Since(down))
	if got := s.Describe("orders").History.NextOffset; got < start || got > uint64(saved) || s.Read("orders", wire.FromOffset(got)) != int(got) || len(waiting) > 0 {
		t.Errorf("the disk begins at %d, and the bucket ends at %d; %d readers have ended", got, saved, len(waiting))
	}
	var blind admin.Retention
	harness.Must(t, s.Node.Call("GET", ordersPath+"/retention?max-age=1h", nil, &blind))
	if blind.Deletes.Messages == 0 || !strings.Contains(blind.Units[0].HeldBy, "can't be listed") {
		t.Errorf("a dry run without the bucket says %+v", blind)
	}
	startStore()
	harness.Must(t, <-waiting)
	unreadable.Run("bucket check", "ok")
	unreadable.Ends()
	s.awaitHistory(s.Node, "orders")

	part := s.objectsOf(orders).Parts[1]
	data := s.download(part.Key())
	data[len(data)/2] ^= 1
	harness.Must(t, s.folder().Put(t.Context(), part.Key(), data))
	s.Restart(func() { s.Node.Stop() }) // that empties the cache
	wantEnd := func(logged string) {
		t.Helper()
		err := readWhole(s.Context(), s.Conn, "orders", 0, s.Next["orders"])
		if err == nil || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, errWrongMessage) {
			t.Errorf("the reader ends with %v", err)
		}
		rig.Eventually(t, "the log says "+logged, func() bool { return strings.Contains(s.Node.LogSinceStart(), logged) })
	}
	damaged := layout.Range{First: part.First, Next: part.Next}.String()
	wantEnd(damaged + ": the object is damaged")
	rig.AwaitProblem(t, s.Node, "bucket_unreadable").Names("bucket verify")
	s.run(8, "bucket verify --read", damaged)
	data[len(data)/2] ^= 1
	harness.Must(t, s.folder().Put(t.Context(), part.Key(), data))
	s.wantWhole(s.Node, "orders", 0)

	s.Node.AddArgs("--bucket-url", "", "--bucket-local-max-bytes", "0")
	s.Restart(func() { s.Node.Stop() })
	wantEnd("this node has no bucket.url")
	start = s.Describe("orders").History.NextOffset
	s.run(0, "bucket off --yes", fmt.Sprintf("only the bucket has %d messages of orders", start))
	s.wantWhole(s.Node, "orders", int(start))
}

// A node without a replica reads from a slow store through another node. It goes to the second replica if the
// first can't reach the store. So does a replica whose node lacks bucket.url.
func TestHistory_throughAnotherNode(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	server := objectstest.NewServer(t)
	c := harness.StartCluster(t, 3, saverFlags(server.Config, smallDisk...)...)
	s := saverOf(t, c.Nodes[0], server.Config)
	s.create("orders", "initial-cluster-size", "2", "queue-leader-locator", "client-local")
	s.fill("orders", 2)
	replicas := s.Describe("orders").Replicas
	follower := c.Named(replicas[slices.IndexFunc(replicas, func(name string) bool { return name != s.Node.Name })])
	away := c.Nodes[slices.IndexFunc(c.Nodes, func(n *harness.Node) bool { return !slices.Contains(replicas, n.Name) })]
	s.awaitHistory(follower, "orders")

	// A store that takes longer than a relayed read may wait.
	server.Intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if r.Header.Get("Range") != "" {
			time.Sleep(400 * time.Millisecond)
		}
		store.ServeHTTP(w, r)
	})
	s.wantWhole(away, "orders", 0)
	server.Intercept(nil)

	// Either replica may be the source. The restarts empty the caches.
	cutOff := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { objectstest.Down(w, r, nil) }))
	defer cutOff.Close()
	for _, n := range []*harness.Node{s.Node, follower} {
		n.Stop()
		n.AddArgs("--bucket-endpoint", cutOff.URL)
		c.Restart(n)
		s.awaitHistory(n, "orders")
		away.Stop()
		c.Restart(away)
		c.Leader("orders")
		s.wantWhole(away, "orders", 0)
		n.Stop()
		n.AddArgs("--bucket-endpoint", server.Config.Endpoint)
		c.Restart(n)
	}

	follower.Stop()
	follower.AddArgs("--bucket-url", "", "--bucket-local-max-bytes", "0")
	c.Restart(follower)
	s.awaitHistory(follower, "orders")
	s.wantWhole(follower, "orders", 0)
}

func (s *saver) dryRun(limit string) (r admin.Retention) {
	s.T.Helper()
	harness.Must(s.T, json.Unmarshal([]byte(s.run(0, "stream retention orders --dry-run -o json --set "+limit)), &r))
	return r
}

// awaitFirst waits until the stream begins at an offset, and checks its stats.
func (s *saver) awaitFirst(first uint64) {
	s.T.Helper()
	rig.Retry(s.T, rig.UsableWithin, func() error {
		f, saved := s.Describe("orders"), s.awaitSaved("orders")
		if want := uint64(s.Next["orders"]) - first; f.FirstOffset != first || f.Messages != want || saved.Messages != want || saved.Bytes != f.UserBytes() {
			return fmt.Errorf("V21: want offset %d; the stream has %+v, and the bucket %+v", first, f.LogStats, saved)
		}
		return nil
	})
	if first < uint64(s.Next["orders"]) {
		s.wantWhole(s.Node, "orders", int(first))
	}
}

// Trims and limits delete in the bucket just what their dry runs name. A stored offset lasts for as long as its message.
func TestHistory_limits(t *testing.T) { onBothStores(t, limitsHistory) }

func limitsHistory(t *testing.T, store testStore) {
	s := startSaver(t, store.Config, append(smallDisk, "--tracking-grace", "1s")...)
	orders := s.create("orders")
	s.Publish("orders", 10)
	s.run(0, "tracking set orders billing 7")
	stored := time.Now()
	s.fill("orders", 4)
	time.Sleep(2*time.Second - time.Since(stored))
	s.fill("orders", 1)
	s.awaitHistory(s.Node, "orders")
	billing := rig.GetJSON[admin.TrackingEntry](t, s.Node, ordersPath+"/tracking/billing")
	if billing.Value != 7 || billing.Stale || int(*billing.Lag) != s.Next["orders"]-8 || billing.LagMS == nil {
		t.Errorf("V13: billing is %+v", billing)
	}

	parts := s.objectsOf(orders).Parts
	first := uint64(parts[0].Next)
	s.run(0, fmt.Sprint("stream trim orders --dry-run --before ", first+1), fmt.Sprint(first+1, " messages"))
	s.run(0, fmt.Sprint("stream trim orders --yes --before ", first))
	s.awaitFirst(first)
	s.run(0, "tracking get orders billing", "stale")
	time.Sleep(time.Second) // the grace period
	s.Units("orders", 2)
	s.run(3, "tracking get orders billing")

	s.awaitSaved("orders")
	if goes := s.dryRun("max-age=1h").Deletes; goes.Messages > 0 {
		t.Errorf("a long age takes %+v", goes)
	}
	limit := s.Describe("orders")
	plan := s.dryRun(fmt.Sprint("max-bytes=", limit.UserBytes()-1))
	first += plan.Deletes.Messages
	if first != uint64(parts[1].Next) || !plan.Units[0].InBucket {
		t.Errorf("one byte less takes %+v", plan)
	}
	s.run(0, fmt.Sprint("policy set small ^orders$ --dry-run --max-bytes ", limit.UserBytes()-1), fmt.Sprint(plan.Deletes.Messages))
	s.run(0, fmt.Sprint("stream retention orders --yes --set max-bytes=", limit.UserBytes()-1))
	s.awaitFirst(first)

	// These end at the log's start, and within the log.
	s.run(0, "stream retention orders --yes --set max-bytes=none")
	first = s.Describe("orders").History.NextOffset
	s.run(0, fmt.Sprint("stream trim orders --yes --before ", first))
	s.awaitFirst(first)
	s.fill("orders", 1)
	s.awaitHistory(s.Node, "orders")
	s.run(0, "stream retention orders --yes --set max-age=1s")
	s.awaitFirst(uint64(s.Next["orders"]))
}

func digestOf(t *testing.T, s *saver, stream string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "export")
	s.run(0, "stream export "+stream+" "+path)
	contents, err := archive.Scan(strings.NewReader(string(rig.ReadFile(t, path))), archive.Forever, nil)
	harness.Must(t, err)
	return contents.Digest
}

// The stream is older than its local limit, which is an age. Exports, backups, mirrors, the console and an
// undelete all have its history.
func TestHistory_otherFeatures(t *testing.T) { onBothStores(t, otherFeaturesHaveHistory) }

func otherFeaturesHaveHistory(t *testing.T, store testStore) {
	s := startSaver(t, store.Config)
	s.create("orders")
	s.resend("orders", 300)
	middle := instant(t)
	s.resend("orders", 700)
	s.fill("orders", 1)
	digest := digestOf(t, s, "orders")

	s.Node.AddArgs("--bucket-local-max-age", "1s")
	s.Restart(func() { s.Node.Stop() })
	if f := s.awaitHistory(s.Node, "orders"); f.Bytes.User == 0 || digestOf(t, s, "orders") != digest {
		t.Errorf("V19: the export has changed, or the disk lacks the newest messages: %+v", f.LogStats)
	}
	s.run(0, "stream describe orders", "only in the bucket")
	if first, next := s.Stats("orders"); first != 0 || next != s.Next["orders"] || s.awaitSaved("orders").HistoryMessages < 600 {
		t.Errorf("V1: clients see the offsets from %d up to %d", first, next)
	}
	for query, want := range map[string]uint64{"offset=5": 5, "before=100&count=10": 90, fmt.Sprint("time=", middle): 300} {
		page := rig.GetJSON[console.MessagePage](t, s.Node, "/console/streams/%2F/orders/messages?"+query)
		if len(page.Messages) != 10 || page.Messages[0].Offset != want || page.From != want || page.Older != want {
			t.Errorf("V10: the console answers %s from %d, with %d older messages", query, page.From, page.Older)
		}
	}
	s.run(0, fmt.Sprint("tracking set orders billing @", middle))
	s.run(0, "stream delete orders --yes")
	s.run(0, "bucket off --dry-run", "perhaps some of the deleted stream orders")
	s.run(0, "stream undelete orders")
	s.want("orders", 0, s.Next["orders"], 299)

	// The marks of the history rewind the publisher's sequence.
	folder := t.TempDir()
	s.run(0, "backup "+folder)
	s.run(0, fmt.Sprintf("restore %s --only orders --as earlier --until @%d", folder, middle))
	if got, err := s.Conn.QuerySequence(s.Context(), "a publisher with a long name", "earlier"); got != 300 || err != nil {
		t.Errorf("%sthe restored sequence is %d: %v", rig.IfAnswered("V15", err), got, err)
	}

	// The mirror is saved too, and has a local limit of its own.
	rig.Site{T: t, Node: s.Node}.Run("user add mover --tags administrator")
	copied := startSaver(t, folderStore(t), smallDisk...)
	copied.awaitManifest(0)
	site := rig.Site{T: t, Node: copied.Node}
	site.Run("mirror create dr --stream orders --from-http=" + strings.Replace(s.Node.HTTP, "//", "//mover@", 1))
	site.Await("orders", mirror.CaughtUp, uint64(s.Next["orders"]))
	copied.Next["orders"] = s.Next["orders"]
	copied.awaitSomeHistory("orders")
	copied.wantWhole(copied.Node, "orders", 0)
}

// slowReader follows a stream through one node, and subscribes again after each failure. It must get every offset once.
type slowReader struct {
	reading *harness.Reading
	end     chan uint64
	done    chan error
}

func readSlowly(t *testing.T, n *harness.Node, stream string, ledger *harness.Ledger) *slowReader {
	r := &slowReader{ledger.Read(), make(chan uint64, 1), make(chan error, 1)}
	harness.ReportAtEnd(t, r.reading.Problems)
	addr, errSkips := n.Stream, errors.New("V10: the node skips")
	var next, end chunk.Offset
	visit := func(record client.Record) error {
		r.reading.Record(uint64(record.Offset), record.Message)
		if record.Offset != next {
			return fmt.Errorf("%w from offset %d to %d", errSkips, next, record.Offset)
		}
		next++
		if len(r.end) == 0 && end == 0 {
			time.Sleep(5 * time.Millisecond)
		}
		return nil
	}
	go func() {
		for end == 0 || next < end {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			if len(r.end) > 0 {
				end = chunk.Offset(<-r.end)
			}
			conn, err := client.Dial(ctx, client.Config{Addr: addr})
			if err == nil {
				err = rig.ReadRecords(ctx, conn, stream, wire.FromOffset(uint64(next)), cmp.Or(uint64(end), math.MaxUint64), visit)
				conn.Abort()
			}
			cancel()
			if errors.Is(err, errSkips) || errors.Is(err, chunk.ErrDataCRC) || t.Context().Err() != nil {
				r.done <- err
				return
			}
			time.Sleep(50 * time.Millisecond)
		}
		r.done <- r.reading.End()
	}()
	return r
}

// finish lets the reader hurry to an offset.
func (r *slowReader) finish(t *testing.T, end uint64) {
	t.Helper()
	r.end <- end
	select {
	case err := <-r.done:
		harness.Must(t, err)
	case <-time.After(2 * rig.UsableWithin):
		t.Fatal("V10: a reader does not reach the end")
	}
}

// A stream has lost its majority, and one of its parts is damaged. An export of the survivor lacks only that part.
// `bucket off` warns of the history, although no leader can count it.
func TestHistory_withoutALeader(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	config := folderStore(t)
	c := harness.StartCluster(t, 3, saverFlags(config, smallDisk...)...)
	s := saverOf(t, c.Nodes[0], config)
	orders := s.create("orders", "initial-cluster-size", "2", "queue-leader-locator", "client-local")
	s.fill("orders", 4)
	replicas := s.Describe("orders").Replicas
	follower := c.Named(replicas[slices.IndexFunc(replicas, func(name string) bool { return name != s.Node.Name })])
	s.awaitHistory(follower, "orders")
	part := s.objectsOf(orders).Parts[1]
	harness.Must(t, s.folder().Put(t.Context(), part.Key(), make([]byte, part.Size)))
	s.Node.Kill()
	s.Node = follower

	rig.Eventually(t, "the warning", func() bool {
		return strings.Contains(s.Node.Run(t, "bucket", "off", "--dry-run").Text(), "perhaps some of orders")
	})
	s.run(8, "stream export orders "+filepath.Join(t.TempDir(), "export")+" --timeout 10s",
		fmt.Sprintf("%d offsets from %d to %d could not be read", part.Next-part.First, part.First, part.Next-1))
}
