package cleaning

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/packed/packedtest"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/plan"
	"github.com/millrace/millrace/segstore/retention"
)

func TestRound_removesValuesAndLaterTheirTombstone(t *testing.T) {
	r := newRig(t)
	r.publish("a=1 b=1 c=1")
	r.publish("b d=1")
	r.publish("a=2")
	r.now += 5 * tombstoneMillis // the time of storing does not count
	r.endUnit()
	r.publish("c=2")
	r.round()
	r.want("2 3 4 5 6")
	if r.now += tombstoneMillis - 1; r.round() {
		t.Fatal("a round ran before the tombstone had expired")
	}
	r.now++
	r.log.Cleaner.KeepTombstonesFrom(3)
	if r.round() {
		t.Fatal("a round ran although a follower needs the tombstone")
	}
	r.log.Cleaner.KeepTombstonesFrom(chunk.OffsetMax)
	r.round()
	r.want("2 4 5 6")
	if got := r.log.Cleaned(); got.Horizon != 6 || got.Purge != 4 || got.Clean() != 6 || r.round() {
		t.Fatalf("%+v", got)
	}
}

// Two rounds, far apart, end every expiry.
func (r *rig) expire() {
	r.endUnit()
	r.round()
	r.now += tombstoneMillis
	r.round()
}

func TestRound_whatStays(t *testing.T) {
	for name, c := range map[string]struct {
		write   func(r *rig)
		want    string
		keyless uint64
	}{
		"the last message, even a tombstone": {func(r *rig) { r.publish("a=1 b=1 a b") }, "3", 0},
		"messages without a key":             {func(r *rig) { r.publish("=1 a=1 =2 a=2") }, "0 2 3", 2},
		"routed messages":                    {func(r *rig) { r.publishRouted("a"); r.publishRouted("a"); r.publish("a=1") }, "0 1 2", 2},
		"a tombstone after its routing key":  {func(r *rig) { r.publishRouted("a"); r.publish("a b c=1") }, "0 1 3", 1},
		"no tombstone before that":           {func(r *rig) { r.publish("a"); r.publishRouted("a") }, "1", 1},
		"all tombstones after a sub-batch":   {func(r *rig) { r.publish("a"); r.publishSubBatch(); r.publish("b c=1") }, "1 2 3 4", 2},
		"an empty value, and an empty key": {func(r *rig) {
			r.publishPlain(packedtest.Record{Key: []byte("a"), Value: []byte{}}, packedtest.Record{Key: []byte{}, Value: []byte("1")})
			r.append(r.batch(chunk.CompressionNone, packedtest.Record{Key: []byte{}, Value: []byte("2")}), false)
		}, "0 2", 0},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			c.write(r)
			r.expire()
			r.want(c.want)
			if got := r.log.Cleaner.Backlog().Keyless; got != c.keyless {
				t.Errorf("%d messages count as keyless", got)
			}
			if r.now += tombstoneMillis; r.round() {
				t.Error("what stays for ever starts further rounds")
			}
		})
	}
}

func TestRound_keepsAllTombstonesAfterManyRoutingKeys(t *testing.T) {
	r := newRig(t)
	for i := range 1001 {
		r.publishRouted(fmt.Sprint(i))
	}
	r.publish("1000 last=1")
	r.expire()
	r.check()
}

func TestRound_isDue(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*plan.CleanerConfig)
		after  chunk.Timestamp
		ran    bool
		cause  plan.Wait
	}{
		"below the dirty ratio":     {func(c *plan.CleanerConfig) { c.DirtyRatio = 0.9 }, 0, false, ""},
		"above it":                  {func(c *plan.CleanerConfig) { c.DirtyRatio = 0.1 }, 0, true, ""},
		"before half of the lag":    {func(c *plan.CleanerConfig) { c.DirtyRatio = 0.9; c.LagMaxMillis = 1000 }, 499, false, ""},
		"at half of the lag":        {func(c *plan.CleanerConfig) { c.DirtyRatio = 0.9; c.LagMaxMillis = 1000 }, 500, true, ""},
		"within the minimum lag":    {func(c *plan.CleanerConfig) { c.LagMinMillis = 1000 }, 999, false, ""},
		"after it":                  {func(c *plan.CleanerConfig) { c.LagMinMillis = 1000 }, 1000, true, ""},
		"paused":                    {func(c *plan.CleanerConfig) { c.Paused = true }, 0, false, plan.WaitPaused},
		"before the bucket has it":  {func(c *plan.CleanerConfig) { c.HorizonMax = new(chunk.Offset(3)) }, 0, false, plan.WaitCopy},
		"below the earlier horizon": {func(c *plan.CleanerConfig) { c.HorizonMax = new(chunk.Offset(0)) }, 0, false, plan.WaitCopy},
		"no longer a compact topic": {func(c *plan.CleanerConfig) { c.On = false }, 0, false, ""},
	} {
		r := newRig(t)
		r.publish("a=1 b=1 c=1")
		r.endUnit()
		r.round()
		r.publish("a=2")
		r.endUnit()
		r.configure(c.change)
		r.now += c.after
		ran := r.round()
		r.checkpoint()
		r.round()
		if backlog := r.log.Cleaner.Backlog(); ran != c.ran || backlog.Cause != string(c.cause) || (backlog.DueSince != 0) != (c.cause != "") {
			t.Errorf("%s: ran is %t, with %+v", name, ran, backlog)
		}
	}
}

// A round that has begun must not go on by outdated configs.
func TestRound_stopsWhenTheConfigsKeepMore(t *testing.T) {
	for name, change := range map[string]func(*plan.CleanerConfig){
		"off":        func(c *plan.CleanerConfig) { c.On = false },
		"paused":     func(c *plan.CleanerConfig) { c.Paused = true },
		"a lag":      func(c *plan.CleanerConfig) { c.LagMinMillis = tombstoneMillis },
		"a new copy": func(c *plan.CleanerConfig) { c.HorizonMax = new(chunk.Offset(0)) },
	} {
		for ticks := 0; ; ticks++ {
			r := newRig(t)
			for range 20 {
				r.publish("a=1")
			}
			r.endUnit()
			for range ticks {
				r.tick()
			}
			if r.log.Cleaned().Horizon > 0 {
				break
			}
			r.configure(change)
			for range 20 {
				r.tick()
			}
			if len(r.check()) != 20 {
				t.Fatalf("%s after %d ticks: messages are gone", name, ticks)
			}
		}
	}
}

func TestRound_onAFullDisk(t *testing.T) {
	r := newRig(t)
	r.config.SegmentBytes = segstore.SegmentBytesMin
	large := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(large)
	r.append(r.batch(chunk.CompressionNone, packedtest.Record{Key: []byte("large"), Value: large}, packedtest.Record{Key: []byte("a"), Value: []byte("1")}), false)
	r.endUnit()
	r.round()
	r.publish("a b=1 b=2")
	r.endUnit()
	r.configure(func(c *plan.CleanerConfig) { c.DirtyRatio = 1 })
	r.lowDisk = true
	r.disk.Limit(1 << 30)
	free, _ := r.disk.FreeSpace("data")
	used := 1<<30 - int64(free)
	r.disk.Limit(used + 3<<19)
	for range 3 {
		for range 3000 {
			r.tick()
		}
		r.now += tombstoneMillis
	}
	r.want("0 1 2 4") // the tombstone waits for its value
	if cause := r.log.Cleaner.Backlog().Cause; !strings.Contains(cause, "no space") {
		t.Errorf("the cause is %q", cause)
	}
	r.disk.Limit(used + 10<<20)
	r.configure(func(c *plan.CleanerConfig) { c.DirtyRatio = 0 })
	r.expire()
	r.want("0 4")
}

func TestRound_mergesUnitsThatExpireTogether(t *testing.T) {
	for _, maxAge := range []bool{false, true} {
		r := newRig(t)
		if maxAge {
			r.config.MaxAge = 8 * time.Second
			r.log.Configure(r.config)
		}
		for i := range 5 {
			r.publish(fmt.Sprintf("%d=1", i))
			r.endUnit()
			r.now += 1000
		}
		r.round()
		if got, want := r.log.Stats().Segments, map[bool]int{false: 3, true: 5}[maxAge]; got != want {
			t.Errorf("with an age limit (%t): %d segments, want %d", maxAge, got, want)
		}
	}
}

func TestRetention_aBusyKeyPushesOutNoQuietOne(t *testing.T) {
	r := newRig(t)
	r.publish("quiet=1")
	for range 5 {
		r.endUnit()
		r.publish(strings.Repeat("busy=1 ", 100))
	}
	r.endUnit()
	policy := retention.Policy{BytesMax: 500, AtLeast: true, CountsOnlyCleaned: true}
	if moved, _ := r.log.Retention.Apply(policy, r.now); moved {
		t.Fatal("dirty units count towards the limit")
	}
	if policy.CountsOnlyCleaned = false; r.log.Retention.Due(policy, r.now) == 0 {
		t.Fatal("the limit is too high for this test")
	}
}

func TestErasure(t *testing.T) {
	r := newRig(t)
	r.publish("a=secret b=1")
	r.append(r.batch(chunk.CompressionNone, packedtest.Record{Key: []byte("c"), Value: bytes.Repeat([]byte("pinned"), 1<<18)}), false)
	r.publish("a=2 c=2")
	r.endUnit()
	if found := r.files("secret"); len(found) < 2 {
		t.Fatalf("before the round, the value is only in %v", found)
	}
	r.round()
	r.configure(func(c *plan.CleanerConfig) { c.LagMaxMillis = 60_000 }) // after the round, as a user who wants to erase may do
	r.round()
	if r.round(); r.log.Cleaner.Backlog().Deadline == 0 || r.log.Cleaner.Backlog().Cause != string(plan.WaitErasure) {
		t.Errorf("while the write-ahead log has the value, the backlog is %+v", r.log.Cleaner.Backlog())
	}
	r.checkpoint()
	if found := append(r.files("secret"), r.files("pinned")...); len(found) > 0 {
		t.Fatalf("T5: %v have a replaced value", found)
	}
	if r.round(); r.log.Cleaner.Backlog() != (plan.Backlog{Rounds: 1}) {
		t.Errorf("after the erasure, the backlog is %+v", r.log.Cleaner.Backlog())
	}
}

// A consumer's connection sends a large chunk straight from its file, which it keeps open meanwhile.
func TestErasure_endsASlowDelivery(t *testing.T) {
	r := newRig(t)
	r.configure(func(c *plan.CleanerConfig) { c.LagMaxMillis = 60_000 })
	for range 3 {
		r.publishPlain(packedtest.Record{Key: []byte("a"), Value: bytes.Repeat([]byte("secret"), 1<<18)})
	}
	r.publish("a=2")
	r.endUnit()
	r.store.ExpireCache()
	r.store.ExpireCache()
	consumer, err := r.log.Attach(segstore.Spec{Kind: segstore.AtOffset, Offset: 1}, r.log.Commit())
	r.must(err)
	view, _, err := consumer.Next(r.log.Commit())
	r.must(err)
	file, position, _, _ := view.Section()
	r.round()
	r.round()
	if _, err := file.ReadAt(make([]byte, 1), position); err != nil {
		t.Fatalf("a delivery gets no time to end: %v", err)
	}
	r.now += 5000
	r.round()
	if _, err := file.ReadAt(make([]byte, 1), position); err == nil || len(r.files("secret")) > 0 {
		t.Fatalf("T5: the value is in %v, and reading it gives %v", r.files("secret"), err)
	}
	view.Release()
}

func TestErasure_afterAWrongClock(t *testing.T) {
	r := newRig(t)
	now := r.now
	r.now += 100 * tombstoneMillis
	r.publish("a=1 b=1 c=1")
	r.endUnit()
	r.round()
	r.configure(func(c *plan.CleanerConfig) { c.DirtyRatio = 1; c.LagMaxMillis = 60_000 })
	r.publish("a=2")
	r.endUnit()
	r.now = now
	r.round()
	r.now += 30_000
	r.round()
	r.want("1 2 3")
}
