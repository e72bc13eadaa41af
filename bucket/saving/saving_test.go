package saving

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// scene runs a test on a cluster whose stream 1 has ten saved parts. Its log holds the newest local chunks, or all.
func scene(t *testing.T, local int, test func(*testing.T, *site, *model)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newWorld(t, 1).newSite()
		m := c.create("orders", 1, "n2")
		m.local = local
		c.start()
		for range 20 {
			c.publish(m, 4200)
		}
		c.pass(15 * time.Second)
		if s := c.stored(1); s.Next != 40 || s.RestorePoint.Next != 40 || s.Size().Messages != 40 {
			t.Fatalf("the stream is not saved: %+v", s)
		}
		test(t, c, m)
	})
}

func (c *site) stored(i chunk.Incarnation) catalog.Stored {
	s, _ := c.view().Incarnation(i)
	return s.Stored
}

func (c *site) counts() map[string]int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.requests)
}

func (c *site) locked(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
}

// data returns the keys of all but the leases.
func (c *site) data() []string {
	return slices.DeleteFunc(c.bucket.Keys(""), func(key string) bool { return strings.Contains(key, layout.LeasesPrefix) })
}

func (c *site) wantFinding(text string) {
	c.t.Helper()
	found := fmt.Sprint(c.view().Bucket().Findings)
	for s := range c.view().Streams() {
		found += s.Stored.Damage().Fault
	}
	if !strings.Contains(found, text) || text == "" && found != "[]" {
		c.t.Errorf("the sweep has found %s, want %q", found, text)
	}
}

func (c *site) mustResume(r Resume) []Change {
	c.t.Helper()
	changes, err := c.resume(r)
	if err != nil {
		c.t.Fatal(err)
	}
	return changes
}

// TestBudget runs many trickling streams, in `make long` 10,000. Their budget is high, because each second of virtual time costs a scan.
func TestBudget(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		w.latency = time.Millisecond
		streams, rate := *budgetStreams, *budgetStreams/50
		w.settings.PartBytes = PartBytes
		w.settings.UploadsPerSecond = float64(rate)
		c := w.newSite()
		c.start()
		c.pass(10 * time.Second)
		var logs []*model
		for i := range streams {
			logs = append(logs, c.create(fmt.Sprint("s", i), chunk.Incarnation(i+1), nodeIDs[i%3]))
		}
		turn := time.Duration(streams) * time.Second / time.Duration(3*rate)
		for range 16 {
			for _, m := range logs {
				c.publish(m, 10)
			}
			time.Sleep(turn / 8)
		}
		budget := 2 * streams
		if puts := c.counts()["put cuts/"]; puts > budget+3*(rate+1) || puts < budget*9/10 {
			t.Errorf("%d restore points in %v, and the budget is %d", puts, 2*turn, budget)
		}
		for _, n := range c.nodes {
			report := n.service.Report()
			if late := slices.IndexFunc(report.Unsaved, func(u Unsaved) bool { return u.For > min(report.UnsavedMax, turn+w.settings.Interval) }); late >= 0 {
				t.Errorf("%+v has not had its turn", report.Unsaved[late])
			}
		}
		time.Sleep(turn + w.settings.Interval)

		before := c.counts()
		for i := range c.nodes {
			c.restart(i)
		}
		time.Sleep(4 * w.settings.Interval)
		for what, count := range c.counts() {
			if !strings.HasPrefix(what, "delete") && (strings.Contains(what, "cuts") || strings.Contains(what, "parts")) && count != before[what] {
				t.Errorf("idle streams have made %d requests %q", count-before[what], what)
			}
		}
		if unsaved := c.nodes[0].service.Report().Unsaved; len(unsaved) > 0 {
			t.Errorf("%d idle streams count as unsaved after a restart", len(unsaved))
		}

		for s := range c.view().Streams() {
			c.must(&catalog.DeleteStreams{Streams: []catalog.OldStream{{VHost: "/", Name: s.Name, Incarnation: s.Incarnation}}})
		}
		time.Sleep(w.settings.KeepDeleted)
		if v, _ := List(t.Context(), c.folder()); len(v.Streams()) != streams {
			t.Errorf("only %d deleted streams can still be restored", len(v.Streams()))
		}
		time.Sleep(2 * w.settings.KeepDeleted)
		if left := c.data(); len(left) != 1 {
			t.Errorf("deleted streams have left %d objects", len(left)-1)
		}
	})
}

// Streams with a long backlog fill all buffers. A small stream must still get its turn.
func TestUploads_keepToTheirBuffers(t *testing.T) {
	scene(t, 0, func(t *testing.T, c *site, m *model) {
		var sending, most int
		c.locked(func() {
			c.latency = time.Second
			c.issued = func(_ *site, _ objects.Kind, key string) {
				if strings.HasPrefix(key, layout.PartsPrefix) {
					sending++
					most = max(most, sending)
				}
			}
			c.changed = func(_ *site, _ objects.Kind, key string, _ time.Time) {
				if strings.HasPrefix(key, layout.PartsPrefix) {
					sending--
				}
			}
		})
		for i := range chunk.Incarnation(roundsMax) {
			large := c.create(fmt.Sprint("large", i), 2+i, "n2")
			for range 8 * roundPartsMax {
				c.publish(large, c.settings.PartBytes)
			}
		}
		c.pass(5 * time.Second)
		c.publish(m, 10)
		c.pass(time.Minute)
		if small, large := c.stored(1), c.stored(2); small.RestorePoint.Next != 42 || large.RestorePoint.Next != 0 {
			t.Errorf("the small stream has %+v, and a large one %+v", small, large)
		}
		c.locked(func() {
			if most != c.settings.Buffers {
				t.Errorf("%d parts were on their way at once", most)
			}
		})
	})
}

func TestOutage_limitsStillApply(t *testing.T) {
	scene(t, 4, func(t *testing.T, c *site, m *model) {
		c.locked(func() { c.down = true })
		for range 20 {
			c.publish(m, 4200)
		}
		c.pass(10 * c.settings.Interval)
		report := c.nodes[1].service.Report()
		if m.offsetAt(m.start) > 40 || len(report.Unsaved) != 1 || report.Unsaved[0].For < report.UnsavedMax || report.Unsaved[0].Err == nil {
			t.Errorf("the log starts at %d, and the node reports %+v", m.offsetAt(m.start), report)
		}
		c.locked(func() { m.keep = 8 })
		c.pass(3 * time.Second)
		if s := c.stored(1); s.First != 64 || s.Next != 64 || m.offsetAt(m.start) != 64 {
			t.Errorf("the limit does not apply: %+v", s)
		}
		c.locked(func() { c.down = false })
		c.pass(3 * c.settings.Interval)
		if s := c.stored(1); s.RestorePoint.Next != 80 || s.Size().Messages != 16 || len(c.nodes[1].service.Report().Unsaved) > 0 {
			t.Errorf("saving has not resumed: %+v", s)
		}
	})
}

func TestNewLimit_savesFirst(t *testing.T) {
	scene(t, 0, func(t *testing.T, c *site, m *model) {
		c.publish(m, 10)
		c.pass(2 * time.Second) // the next restore point is an interval away
		for range 19 {
			c.publish(m, 10)
		}
		c.must(&catalog.SetRetention{VHost: "/", Name: "orders", Incarnation: 1, Change: catalog.RetentionChange{MaxLengthBytes: new(int64(1))}})
		c.locked(func() { m.keep = 4 })
		c.pass(10 * time.Second)
		v, _ := List(t.Context(), c.folder())
		if !slices.ContainsFunc(v.Of(1).RestorePoints, func(c layout.RestorePoint) bool { return c.First == 0 && c.Next == 80 }) || c.stored(1).First != 72 {
			t.Errorf("no restore point has what the limit has deleted: %+v\n%s", c.stored(1), strings.Join(c.data(), "\n"))
		}
	})
}

// slowScene runs a test at the default interval, on a stream with 20 saved messages and 20 unsaved ones.
func slowScene(t *testing.T, test func(*testing.T, *site, *model)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		w.settings.Interval = time.Minute
		w.settings.KeepDeleted = time.Hour
		c := w.newSite()
		c.start()
		c.pass(5 * time.Second)
		m := c.create("orders", 1, "n2")
		for range 2 {
			c.pass(5 * time.Second)
			for range 10 {
				c.publish(m, 10)
			}
			if c.stored(1).RestorePoint.Next == 0 {
				_ = c.nodes[1].service.Flush(t.Context(), []chunk.Incarnation{1})
			}
		}
		if s := c.stored(1); s.RestorePoint.Next != 20 {
			t.Fatalf("the stream has %+v", s)
		}
		test(t, c, m)
	})
}

// lowerLimit lets the stream of a slowScene begin at offset 32.
func (c *site) lowerLimit(m *model) {
	c.must(&catalog.SetRetention{VHost: "/", Name: "orders", Incarnation: 1, Change: catalog.RetentionChange{MaxLengthBytes: new(int64(1))}})
	c.locked(func() { m.keep = 4 })
}

// wantLimited checks that lowerLimit has applied, and that a restore point has what it deleted or else the log
// names that once.
func (c *site) wantLimited(saved bool) {
	c.t.Helper()
	v, _ := List(c.t.Context(), c.folder())
	var log string
	c.locked(func() { log = strings.Join(c.logged, "\n") })
	whole := slices.ContainsFunc(v.Of(1).RestorePoints, func(c layout.RestorePoint) bool { return c.First == 0 && c.Next == 40 })
	if warnings := strings.Count(log, "range offsets 20 to 31"); c.stored(1).First != 32 || whole != saved || saved != (warnings == 0) || warnings > 1 {
		c.t.Errorf("%+v\n%s\n%s", c.stored(1), strings.Join(c.data(), "\n"), log)
	}
}

// failRounds returns when the store works again, and the next round is half a minute away.
func (c *site) failRounds() {
	c.locked(func() { c.noRestorePoints = true })
	for before := c.counts()["put cuts/"]; c.counts()["put cuts/"] < before+6; {
		c.pass(time.Second)
	}
	c.pass(2 * time.Second)
	c.locked(func() { c.noRestorePoints = false })
}

func TestNewLimit_savesAfterFailedRounds(t *testing.T) {
	slowScene(t, func(t *testing.T, c *site, m *model) {
		c.failRounds()
		c.lowerLimit(m)
		c.pass(SaveTimeout + 3*time.Second)
		c.wantLimited(true)
	})
}

func TestNewLimit_waitsForFirstLease(t *testing.T) {
	for _, down := range []bool{false, true} {
		t.Run(fmt.Sprint("down=", down), func(t *testing.T) {
			slowScene(t, func(t *testing.T, c *site, m *model) {
				c.stop()
				c.locked(func() { c.down = down })
				c.start()
				c.lowerLimit(m)
				c.pass(firstLeaseWaitMax + SaveTimeout + 3*time.Second)
				c.wantLimited(!down)
			})
		})
	}
}

func TestFlush_afterFailedRounds(t *testing.T) {
	slowScene(t, func(t *testing.T, c *site, _ *model) {
		c.failRounds()
		began := time.Now()
		err := c.nodes[1].service.Flush(t.Context(), []chunk.Incarnation{1})
		if err != nil || c.stored(1).RestorePoint.Next != 40 || time.Since(began) > time.Second {
			t.Errorf("after %v: %v, %+v", time.Since(began), err, c.stored(1))
		}
	})
}

// A node that waits for its first lease can still tell a stream that is saved from one that is not.
func TestFlush_beforeTheFirstLease(t *testing.T) {
	slowScene(t, func(t *testing.T, c *site, m *model) {
		flush := func() error { return c.nodes[1].service.Flush(t.Context(), []chunk.Incarnation{1}) }
		c.nodes[1].service.SaveLast(t.Context())
		c.stop()
		c.start()
		c.pass(5 * time.Second)
		if err := flush(); err != nil {
			t.Errorf("without a change: %v", err)
		}
		c.publish(m, 10)
		if err := flush(); !errors.Is(err, ErrStarting) {
			t.Errorf("after a change: %v", err)
		}
		c.pass(firstLeaseWaitMax)
		if err := flush(); err != nil || c.stored(1).RestorePoint.Next != 42 {
			t.Errorf("after the first claim: %v, %+v", err, c.stored(1))
		}
	})
}

func TestLease_saysHowFarTheBucketIsComplete(t *testing.T) {
	scene(t, 0, func(t *testing.T, c *site, m *model) {
		want := func(when string, stream, definitions chunk.Timestamp) {
			t.Helper()
			s, err := ReadLease(t.Context(), c.folder(), c.view().Bucket().Held)
			if err != nil {
				t.Fatal(err)
			}
			near := func(got, want chunk.Timestamp) bool {
				return got <= want && want-got <= chunk.Timestamp(2*c.settings.Interval.Milliseconds())
			}
			if got := s.Streams[1]; !near(got.Complete, stream) || got.Next != 40 || !near(s.Manifest.Complete, definitions) {
				t.Errorf("%s the claim says %+v, want about %d and %d", when, s, stream, definitions)
			}
		}
		now := c.nodes[0].now
		c.pass(time.Minute)
		idle := now()
		want("while all is idle", idle, idle)

		c.locked(func() { c.noRestorePoints = true })
		c.publish(m, 10)
		c.pass(time.Minute)
		named := now()
		want("while restore points fail", idle, named)

		c.locked(func() { c.noManifests = true })
		c.create("unnamed", 2, "n1")
		c.elect(1, "n3")
		c.locked(func() { c.leader = "n2" })
		c.pass(time.Minute)
		want("under new leaders whose manifests fail too", idle, named)
	})
}

// A dead node has led both the metadata and an idle stream. If its successor forgot how far that stream is complete, a
// restore would rewind all consumers to the stream's last message.
func TestLease_keepsWhatADeadLeaderHasStated(t *testing.T) {
	for _, dies := range []string{"between two claims", "before it holds its claim"} {
		t.Run(dies, func(t *testing.T) {
			scene(t, 0, func(t *testing.T, c *site, _ *model) {
				complete := func() chunk.Timestamp {
					_, s, err := newestStatement(t.Context(), c.folder())
					if err != nil {
						t.Fatal(err)
					}
					return s.Streams[1].Complete
				}
				c.pass(time.Minute)
				for before := complete(); complete() == before; {
					time.Sleep(time.Millisecond)
				}
				if dies == "between two claims" {
					time.Sleep(time.Second)
				}
				c.nodes[0].stop()
				stated, held := complete(), c.view().Bucket().Held
				c.noLags.Store(true)
				c.locked(func() { c.leader = "n2" })
				c.pass(time.Minute)
				if got := complete(); got != stated || c.view().Bucket().Held == held {
					t.Errorf("the claim says %d, want a new one with %d", got, stated)
				}
			})
		})
	}
}

func TestFindLease_blamesOnlyAWrongStore(t *testing.T) {
	scene(t, 0, func(t *testing.T, c *site, _ *model) {
		n := c.nodes[1]
		c.locked(func() { n.frozen = c.state })
		c.pass(2 * c.settings.Interval)
		if err := n.service.FindLease(t.Context()); !errors.Is(err, errFault) {
			t.Errorf("without the metadata: %v", err)
		}
		c.locked(func() { n.frozen = nil })
		for _, key := range c.bucket.Keys(layout.LeasesPrefix) {
			_ = c.bucket.Delete(t.Context(), key)
		}
		if err := n.service.FindLease(t.Context()); err == nil || !strings.Contains(err.Error(), "the same store") {
			t.Errorf("without the claim: %v", err)
		}
	})
}

func FuzzStatement(f *testing.F) {
	f.Add((&Statement{Node: "n1", Time: 5, Streams: map[chunk.Incarnation]UploadStatus{7: {1, 2, 3, 4, 5, catalog.Generation{Epoch: 1, ClockMillis: 1}}}}).Encode())
	f.Fuzz(func(t *testing.T, input []byte) {
		var packed bytes.Buffer
		w := gzip.NewWriter(&packed)
		_, _ = w.Write(input)
		_ = w.Close()
		for _, file := range [][]byte{input, packed.Bytes()} {
			if s, err := decodeStatement(file); err == nil {
				if again, err := decodeStatement(s.Encode()); err != nil || !maps.Equal(again.Streams, s.Streams) || again.Manifest != s.Manifest {
					t.Errorf("%+v is read again as %+v: %v", s, again, err)
				}
			}
		}
	})
}

func TestSaveLast(t *testing.T) {
	slowScene(t, func(t *testing.T, c *site, m *model) {
		for _, n := range c.nodes {
			n.service.SaveLast(t.Context())
		}
		v, _ := List(t.Context(), c.folder())
		named, err := namedBy(t.Context(), c.folder(), v.Manifests...)
		if c.stored(1).RestorePoint.Next != 40 || !named[1] {
			t.Errorf("%+v, and the manifests name %v: %v", c.stored(1), named, err)
		}

		c.locked(func() { c.latency = time.Hour })
		c.publish(m, 10)
		began := time.Now()
		c.nodes[1].service.SaveLast(t.Context())
		c.locked(func() {
			if log := strings.Join(c.logged, "\n"); time.Since(began) != StopTimeout || strings.Count(log, "may lack its last changes") != 1 {
				t.Errorf("after %v with a store that hangs:\n%s", time.Since(began), log)
			}
		})
	})
}

func TestFlush(t *testing.T) {
	scene(t, 0, func(t *testing.T, c *site, m *model) {
		for next := chunk.Offset(42); next < 48; next += 2 {
			c.publish(m, 10)
			began := time.Now()
			err := c.nodes[1].service.Flush(t.Context(), []chunk.Incarnation{1, 2})
			if err != nil || c.stored(1).RestorePoint.Next != next || time.Since(began) > time.Second {
				t.Errorf("after %v: %v, %+v", time.Since(began), err, c.stored(1))
			}
		}
		c.locked(func() { c.down = true })
		c.publish(m, 10)
		if err := c.nodes[1].service.Flush(t.Context(), []chunk.Incarnation{1}); err == nil {
			t.Error("a flush succeeds without the bucket")
		}
	})
}

func TestOff_deletesNothing(t *testing.T) {
	scene(t, 0, func(t *testing.T, c *site, _ *model) {
		old := c.view().Bucket().Cluster
		c.must(&catalog.StopBucket{Cluster: old})
		c.pass(time.Second)
		before := c.bucket.Keys(old)
		c.pass(3 * c.settings.KeepDeleted)
		if b := c.view().Bucket(); b.Cluster == old || c.stored(1).Next != 40 || !slices.Equal(c.bucket.Keys(old), before) {
			t.Errorf("%+v\n%s", b, strings.Join(c.data(), "\n"))
		}
	})
}

func TestStreams_pattern(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newWorld(t, 1).newSite()
		saved := func(pattern, create string, want ...string) {
			c.stop()
			c.settings.Streams = pattern
			c.start()
			c.pass(3 * c.settings.Interval)
			c.create(create, chunk.Incarnation(c.view().StreamCount()+1), "n1")
			var got []string
			for s := range c.view().Streams() {
				if s.Saved() {
					got = append(got, s.Name)
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("with %q, %q are saved; want %q", pattern, got, want)
			}
		}
		saved("^a", "a1", "a1")
		saved("^a", "b1", "a1")
		saved("^b", "a2", "a1", "b1")
	})
}
