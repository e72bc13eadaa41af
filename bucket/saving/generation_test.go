package saving

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/internal/packed/packedtest"
	"github.com/millrace/millrace/segstore/chunk"
)

// tableScene runs a test on a cluster that has saved a compact topic as stream 1. No cleaner has run.
func tableScene(t *testing.T, lagMax string, test func(*testing.T, *site, *model)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newWorld(t, 1).newSite()
		m := c.createTable("table", 1, "n2", lagMax)
		c.start()
		c.pass(15 * time.Second)
		c.churn(m, 40, 200)
		test(t, c, m)
	})
}

// churn writes some chunks to some keys, and waits until they are saved.
func (c *site) churn(m *model, keys, chunks int) {
	for range chunks {
		c.putRandom(m, keys, 600)
	}
	c.pass(10 * time.Second)
}

func now() chunk.Timestamp { return chunk.Timestamp(time.Now().UnixMilli()) }

// wantTable checks that a restore brings all of stream 1 back.
func (c *site) wantTable() {
	c.t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	if got, want := c.checkRestore(1, archive.Forever), c.logs[1].next(); got != want {
		c.t.Errorf("T1: a restore ends at %d, want %d", got, want)
	}
}

// atPart calls an action under the lock whenever a node sends a part of a later generation than the first.
func (c *site) atPart(action func(layout.Part)) {
	c.locked(func() {
		c.issued = func(_ *site, kind objects.Kind, key string) {
			if p, is := layout.ParsePart(key); is && kind == objects.Put && !p.Generation.IsZero() {
				action(p)
			}
		}
	})
}

// The saved copy shrinks with the log, and every moment can be restored until the old generation expires.
func TestGeneration_shrinksTheSavedCopy(t *testing.T) {
	tableScene(t, "", func(t *testing.T, c *site, m *model) {
		before := c.stored(1)
		var moments []chunk.Timestamp
		for second := range 20 {
			c.putRandom(m, 40, 600)
			if second == 5 {
				c.cleanAll(1)
			}
			c.pass(time.Second)
			moments = append(moments, now())
		}
		c.pass(15 * time.Second)
		if s := c.stored(1); s.Generation.IsZero() || s.Size().Bytes > before.Size().Bytes/3 {
			t.Errorf("the bucket had %+v, and has %+v", before, s)
		}
		c.locked(func() {
			for _, moment := range moments {
				c.checkRestore(1, moment)
			}
		})
		c.wantFindings(0)
		c.pass(2 * c.settings.KeepDeleted)
		if got := c.generations(1); len(got) != 1 || got[0] != c.stored(1).Generation {
			t.Errorf("the bucket has the generations %v", got)
		}
		for _, key := range c.bucket.Keys(layout.TimesPrefix) {
			if note, _ := layout.ParseTimeNote(key[17:]); note.Of.Generation != c.stored(1).Generation {
				t.Errorf("the note %s has outlived its generation", key)
			}
		}
		if notes, parts := len(c.bucket.Keys(layout.TimesPrefix)), len(c.bucket.Keys(layout.PartsPrefix)); notes != parts {
			t.Errorf("%d parts with old records have %d time notes", parts, notes)
		}
		c.wantTable()
	})
}

// A replaced value leaves the bucket in the stated time, although the table is idle and its size asks for no new
// generation. The value comes at the worst moment, just after a generation has begun.
func TestGeneration_erasesAReplacedValue(t *testing.T) {
	tableScene(t, "60000", func(t *testing.T, c *site, m *model) {
		secret := bytes.Repeat([]byte("the customer's address "), 8)
		c.put(m, packedtest.Record{Key: []byte("customer"), Value: secret}, packedtest.Record{Key: []byte("other"), Value: []byte("stays")})
		c.churn(m, 40, 3)
		c.cleanAll(1)
		c.pass(3 * time.Second)
		first := c.stored(1).Generation

		c.put(m, packedtest.Record{Key: []byte("customer")}, packedtest.Record{Key: []byte("other"), Value: []byte("stays")})
		for range unitChunks - 1 {
			c.putRandom(m, 40, 10)
		}
		c.pass(2 * time.Second)
		c.cleanAll(1)
		cleaned := time.Now()
		holders := c.holders(secret)
		if data, _ := c.bucket.Bytes(holders[0]); first.IsZero() || bytes.Contains(data, secret) {
			t.Fatalf("the test needs a generation, and a value that only a search that decompresses finds")
		}
		for len(c.holders(secret)) > 0 && time.Since(cleaned) < 5*c.settings.KeepDeleted {
			c.pass(time.Second)
		}
		took := time.Since(cleaned)
		t.Logf("FIGURE the value left the bucket %v after the round, with a keep_deleted of %v", took, c.settings.KeepDeleted)
		if stated := c.settings.KeepDeleted*9/4 + 4*c.settings.Interval; took > stated {
			t.Errorf("T5: %v after the round, the value is in %q", took, c.holders(secret))
		}
		c.wantTable()
	})
}

// The cleaner waits for the bucket, and the end of a unit becomes a part without waiting for the interval.
func TestGeneration_bucketGetsEachMessageFirst(t *testing.T) {
	tableScene(t, "", func(t *testing.T, c *site, m *model) {
		saved := m.next()
		c.locked(func() { c.down = true })
		for range unitChunks {
			c.putRandom(m, 40, 0)
		}
		c.pass(2 * time.Second)
		c.cleanAll(1)
		if horizon := m.offsetAt(m.horizonOf("n2")); horizon != saved {
			t.Errorf("the horizon is %d, and the bucket has the offsets below %d", horizon, saved)
		}
		c.locked(func() { c.down = false })
		c.pass(15 * time.Second)
		for range unitChunks {
			c.put(m, packedtest.Record{Key: []byte("a")}, packedtest.Record{Key: []byte("b")})
		}
		c.pass(2 * time.Second)
		if s := c.stored(1); s.Next != m.next() {
			t.Errorf("the parts end at %d, and the unit at %d", s.Next, m.next())
		}
	})
}

// A standby's log gets thinned chunks after the bucket has got a value, but not its tombstone.
func TestGeneration_followsAThinnedChunk(t *testing.T) {
	tableScene(t, "", func(t *testing.T, c *site, m *model) {
		m.outruns = true
		for i := range 1000 { // so many keys that the log's size asks for no generation
			c.put(m, packedtest.Record{Key: fmt.Append(nil, "key", i)}, packedtest.Record{Key: fmt.Append(nil, "new", i), Value: make([]byte, 10)})
		}
		gapBegins := now()
		c.cleanAll(1)
		c.cleanAll(1)
		c.pass(20 * time.Second)
		c.wantTable()
		got, err := Restore(t.Context(), c.folder(), 1, gapBegins)
		if err != nil || got.Whole || got.Next != 400 {
			t.Errorf("a restore of a time that the bucket never got: %+v, %v", got, err)
		}
	})
}

// No restore point is written while the log lacks the messages that replace its removed ones.
func TestGeneration_waitsForAConsistentLog(t *testing.T) {
	tableScene(t, "", func(t *testing.T, c *site, m *model) {
		m.outruns = true
		before := c.stored(1)
		for range 200 {
			c.putRandom(m, 40, 600)
		}
		c.cleanAll(1)
		all, cleaned := m.chunks, m.cleaned["n2"]
		c.locked(func() {
			m.cleaned["n2"] = cleaned[:len(cleaned)-8]
			m.chunks = all[:m.horizonOf("n2")]
		})
		c.pass(30 * time.Second)
		unsaved := c.nodes[1].service.Report().Unsaved
		if c.stored(1).RestorePoint != before.RestorePoint || len(unsaved) != 1 || !errors.Is(unsaved[0].Err, errCopying) {
			t.Errorf("T1: the bucket has %+v, and the node reports %v", c.stored(1), unsaved)
		}
		c.locked(func() {
			m.cleaned["n2"] = cleaned
			m.chunks = all
		})
		c.pass(10 * time.Second)
		c.wantTable()
	})
}

// A cleaner that purges tombstones during the upload makes it start over, and is paused for the second attempt.
func TestGeneration_overtakenByTheCleaner(t *testing.T) {
	tableScene(t, "", func(t *testing.T, c *site, m *model) {
		c.churn(m, 400, 1600)
		c.cleanAll(1)
		for range 100 { // in the parts, but beyond the horizon
			c.putRandom(m, 400, 0)
		}
		s, _ := c.view().Incarnation(1)
		m.outruns = true
		c.atPart(func(layout.Part) { c.clean(s, "n2") })
		c.pass(30 * time.Second)
		if got := c.generations(1); len(got) < 3 || c.stored(1).Generation.IsZero() || m.paused["n2"] != 0 {
			t.Errorf("the bucket has the generations %v, the catalog %+v, and the cleaner has %d pauses", got, c.stored(1), m.paused["n2"])
		}
		c.wantTable()
	})
}

// A leader dies during the upload. The old generation serves restores, the next leader starts over, and the sweep cleans up.
func TestGeneration_leaderDies(t *testing.T) {
	tableScene(t, "", func(t *testing.T, c *site, m *model) {
		c.churn(m, 400, 1600)
		old, _ := c.view().Incarnation(1)
		c.atPart(func(p layout.Part) {
			if p.Totals.Bytes > 8*uint64(c.settings.PartBytes) && p.Epoch == old.Epoch {
				c.nodes[1].stop()
			}
		})
		c.cleanAll(1)
		c.pass(3 * time.Second)
		if got := c.generations(1); len(got) != 2 || !c.stored(1).Generation.IsZero() {
			t.Fatalf("the bucket has the generations %v", got)
		}
		c.wantTable()
		c.elect(1, "n3")
		c.pass(2 * c.settings.KeepDeleted)
		if got := c.generations(1); len(got) != 1 || got[0].Epoch <= old.Epoch {
			t.Errorf("the bucket has the generations %v for %+v", got, c.stored(1))
		}
		c.wantTable()
	})
}

// A lost part is replaced without an operator. Until the old generation expires, verify names the states that it took.
func TestGeneration_replacesALostPart(t *testing.T) {
	tableScene(t, "", func(t *testing.T, c *site, m *model) {
		c.cleanAll(1)
		c.pass(2 * c.settings.KeepDeleted)
		damaged := c.stored(1).Generation
		_ = c.bucket.Delete(t.Context(), c.bucket.Keys(layout.PartsPrefix)[0])
		c.pass(c.settings.KeepDeleted / 2)
		v, _, err := c.verify()
		if s := c.stored(1); s.Generation == damaged || s.Damaged != nil || err != nil || len(v.Findings) != 1 || !strings.Contains(v.Findings[0].Text, "earlier generation") {
			t.Errorf("%+v, and verify finds %+v: %v", s, v.Findings, err)
		}
		c.wantTable()
		c.pass(2 * c.settings.KeepDeleted)
		c.wantFindings(0)
	})
}

// A log loses its end, and gives the offsets to other messages. After the resume, nothing of the old parts is used.
func TestGeneration_afterAResume(t *testing.T) {
	tableScene(t, "", func(t *testing.T, c *site, m *model) {
		c.cleanAll(1)
		c.churn(m, 40, 20)
		old := c.stored(1).Generation
		c.locked(func() {
			m.chunks = slices.Clone(m.chunks[:205])
			c.electLocked(1, "n2")
		})
		c.churn(m, 40, 30)
		if c.stored(1).Halt == "" {
			t.Fatalf("the stream has not halted: %+v", c.stored(1))
		}
		c.mustResume(Resume{})
		c.pass(15 * time.Second)
		if s := c.stored(1); s.Generation == old || s.Halt != "" {
			t.Errorf("after the resume: %+v", s)
		}
		c.wantTable()
	})
}

// The catalog learns whether a stream is tiered, so that it can refuse to clean it.
func TestTiered_isReported(t *testing.T) {
	scene(t, 4, func(t *testing.T, c *site, m *model) {
		tiered := func() bool {
			s, _ := c.view().Incarnation(1)
			return s.Tiered()
		}
		if !tiered() {
			t.Errorf("a stream whose log starts at %d: %+v", m.offsetAt(m.start), c.stored(1))
		}
		c.locked(func() {
			m.local = 0
			m.keep = 4
		})
		c.grow(m)
		if tiered() {
			t.Errorf("after retention: %+v", c.stored(1))
		}
	})
}
