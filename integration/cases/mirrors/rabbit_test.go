//go:build cases

package mirrors

import (
	"fmt"
	"hash/crc32"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
	"github.com/millrace/millrace/segstore/chunk"
	ot "github.com/millrace/millrace/wire/osiris/osiristest"
)

func same(t *testing.T, what string, got, want any) {
	t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Fatalf("%s:\n got %v\nwant %v", what, got, want)
	}
}

var began = chunk.Timestamp(time.Now().Add(-time.Hour).UnixMilli())

// user is a chunk with one message, of publisher "p". Its sequence is 100 above its offset.
func user(offset chunk.Offset, text string) ot.Chunk {
	return ot.Chunk{Offset: offset, Timestamp: began + chunk.Timestamp(offset), Entries: ot.Messages(text), Items: [][]byte{ot.Sequence("p", uint64(offset)+100)}}
}

func delta(offset chunk.Offset, stored uint64) ot.Chunk {
	return ot.Chunk{Type: chunk.Delta, Offset: offset, Timestamp: began, Items: [][]byte{ot.Offset("c", stored)}}
}

func snapshot(offset chunk.Offset, items ...[]byte) ot.Chunk {
	return ot.Chunk{Type: chunk.Snapshot, Offset: offset, Timestamp: began, Items: items}
}

func offsetsOf(list []rig.Message) (offsets []uint64) {
	for _, m := range list {
		offsets = append(offsets, m.Offset)
	}
	return offsets
}

// publish sends one message with a publishing id, and waits for its confirm.
func publish(t *testing.T, conn *client.Conn, stream, reference string, id uint64) {
	t.Helper()
	p, err := conn.DeclarePublisher(t.Context(), client.PublisherConfig{Stream: stream, Reference: reference})
	harness.Must(t, err)
	harness.Must(t, p.Send(id, make([]byte, 15_000)))
	harness.Must(t, p.Drain(t.Context()))
	harness.Must(t, p.Close(t.Context()))
}

// A mirror keeps gaps, a split chunk, a timestamp that goes back and the stored offset 0, also across a
// kill. It drops a resent message.
func TestFromRabbit_keepsOffsetsTimestampsAndTracking(t *testing.T) {
	t.Parallel()
	source, site := harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
	large := strings.Repeat("x", chunk.DataLengthTarget*9/2) // two leave a credit of 1
	source.Replace("s",
		snapshot(9, ot.SnapshotSequence("gone", 2, 7), ot.SnapshotSequence("first", 9, 1), ot.Offset("zero", 0)),
		ot.Chunk{Offset: 10, Timestamp: began + 20, Entries: ot.Messages(large, large), Filter: make([]byte, 16)},
		delta(12, 10), delta(13, 11), user(14, "an earlier timestamp"), delta(15, 14))
	site.Run("mirror create old", source.Flags...)
	same(t, "raised timestamps", site.Await("s", mirror.CaughtUp, 15).RaisedTimestamps, 1)

	// A restart finds the last chunk again. A consumer's own offset stays until the source's changes.
	site.Kill()
	site.Restart()
	site.Await("s", mirror.CaughtUp, 15)
	conn := site.Connect()
	harness.Must(t, conn.StoreOffset("c", "s", 3))
	source.Append("s", user(16, "live"))
	site.Await("s", mirror.CaughtUp, 17)
	if log := site.Log(); strings.Contains(log, "can't copy") {
		t.Errorf("the worker had to connect again:\n%s", log)
	}
	stored, err := conn.QueryOffset(t.Context(), "c", "s")
	same(t, "V13: the consumer's offset", fmt.Sprint(stored, err), "3 <nil>")
	source.Append("s", delta(17, 16))
	if list := site.Run("tracking list s"); strings.Contains(list, "mirror") {
		t.Errorf("the position is listed:\n%s", list)
	}

	site.Expect(0, "1 stream promoted", "mirror promote old")
	same(t, "R3: tracking", rig.Tracking(t, conn, "s", "gone", "first", "zero", "c", "p"), "gone published 7; first published 1; zero stored 0; c stored 16; p published 116")
	publish(t, conn, "s", "p", 116)
	publish(t, conn, "s", "p", 117)
	all := rig.Messages(t, conn, "s", 0, 18)
	same(t, "R3: offsets", offsetsOf(all), []int{10, 11, 14, 16, 17})
	same(t, "R3: timestamps", []int64{all[1].Timestamp, all[2].Timestamp}, []chunk.Timestamp{began + 20, began + 20})
	same(t, "V10: a subscription inside a hole", offsetsOf(rig.Messages(t, conn, "s", 12, 15)), []int{14})
	site.Expect(0, `"stored_offsets": 2`, "stream describe s -o json")
	site.Expect(0, "[]", "mirror list -o json")
}

// The history is larger than the node's cache, so later messages arrive in the buffers of earlier ones.
func TestFromRabbit_copiesALongHistoryOfLargeChunks(t *testing.T) {
	t.Parallel()
	source, site := harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
	var log []ot.Chunk
	var want []rig.Message
	for i := range 60 {
		c := ot.Chunk{Offset: chunk.Offset(len(want)), Timestamp: began}
		for range 1 + i%12 {
			text := strings.Repeat(fmt.Sprintf("%4d", len(want)), 75_000)
			c.Entries = append(c.Entries, ot.Messages(text)...)
			want = append(want, rig.Message{Offset: uint64(len(want)), Timestamp: int64(began), CRC: crc32.ChecksumIEEE([]byte(text))})
		}
		log = append(log, c)
	}
	source.Replace("s", log...)
	site.Run("mirror create old", source.Flags...)
	site.Await("s", mirror.CaughtUp, uint64(len(want)))
	rig.SameMessages(t, messages(site, "s", uint64(len(want))), want)
}

// A mirror stops if its source was created again or has lost messages. The stop outlasts a restart,
// and an operator accepts a gap only once.
func TestFromRabbit_stopsAndNeverSkips(t *testing.T) {
	t.Parallel()
	source, site := harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
	log := []ot.Chunk{user(0, "a"), user(1, "b"), delta(2, 1), delta(3, 1)}
	later := user(1, "b")
	later.Timestamp += 1000
	cases := map[string]struct {
		state mirror.State
		log   []ot.Chunk
	}{
		"shorter":       {mirror.Diverged, log[:1]},
		"empty":         {mirror.Diverged, nil},
		"longer":        {mirror.Diverged, []ot.Chunk{user(0, "a"), user(1, "other"), user(2, "c")}},
		"same-bytes":    {mirror.Diverged, []ot.Chunk{user(0, "a"), later, user(2, "c")}},
		"hole-in-place": {mirror.Diverged, []ot.Chunk{user(0, "a"), delta(1, 0), user(2, "c")}},
		"lost":          {mirror.Overtaken, []ot.Chunk{snapshot(5, ot.SnapshotSequence("p", 4, 104)), user(6, "c")}},
		"all-copied":    {mirror.CaughtUp, []ot.Chunk{snapshot(4), user(5, "c")}},
		"lost-tracking": {mirror.CaughtUp, []ot.Chunk{user(0, "a"), user(1, "b"), user(2, "c")}},
		"deleted":       {mirror.Missing, nil},
	}
	for name := range cases {
		source.Replace(name, log...)
	}
	site.Run("mirror create old", source.Flags...)
	site.Run("mirror status old --wait")
	source.SetDown(true)
	site.Await("lost", mirror.Unreachable, 2)
	for name, c := range cases {
		source.Replace(name, c.log...)
	}
	source.Delete("deleted")
	source.SetDown(false)
	for name, c := range cases {
		if m := site.Await(name, c.state, 0); c.state != mirror.CaughtUp && m.Next != 2 {
			t.Errorf("R3: %s has gone on to %d", name, m.Next)
		}
	}
	site.Await("all-copied", mirror.CaughtUp, 6)
	site.Await("lost-tracking", mirror.CaughtUp, 3)
	site.Expect(7, "nothing was promoted", "mirror promote old")
	if n, err := site.Metric("/metrics", `millrace_mirrors{feed="old",state="diverged"}`); n != 5 {
		t.Errorf("the metric counts %v (%v)", n, err)
	}

	// A halt outlasts a restart, and a source that would fit again.
	rig.Eventually(t, "the halts are recorded", func() bool { return strings.Count(site.Log(), "a mirror stops") == 5 })
	site.Kill()
	source.Replace("shorter", log...)
	site.Restart()
	site.Await("all-copied", mirror.CaughtUp, 6)
	site.Expect(1, "not overtaken", "mirror resume old --stream shorter --accept-gap")
	site.Await("empty", mirror.Diverged, 0) // its source may only be recovering, so it never halts
	site.Expect(1, "has not stopped", "mirror resume old --stream shorter --stream empty")
	site.Await("shorter", mirror.CaughtUp, 2)
	site.Run("mirror resume old --stream lost --accept-gap")
	site.Await("lost", mirror.CaughtUp, 7)
	same(t, "R3: offsets around the gap", offsetsOf(rig.Messages(t, site.Connect(), "lost", 0, 7)), []int{0, 1, 6})
	source.Replace("lost", user(9, "d"))
	site.Await("lost", mirror.Overtaken, 7)
}

// RabbitMQ's snapshot counts the messages of the next chunk. If they never arrive, the publisher
// must be able to send them again.
func TestFromRabbit_forcedAfterASnapshot(t *testing.T) {
	t.Parallel()
	source, site := harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
	for _, name := range []string{"cut", "resumed"} {
		source.Replace(name, user(0, "a"), snapshot(1, ot.SnapshotSequence("p", 1, 101), ot.Offset("c", 0)))
	}
	site.Run("mirror create old", source.Flags...)
	site.Run("mirror status old --wait")
	awaitRewindPoint(site, "old")
	source.SetDown(true)
	site.Expect(7, "can't be read", "mirror promote old --stream cut")
	afterGap := promoteWithGap(site, "old --stream cut --force", 1)
	conn := site.Connect()
	same(t, "R3: tracking", rig.Tracking(t, conn, "cut", "p", "c"), "p published 100; c stored 0")
	publish(t, conn, "cut", "p", 101)
	same(t, "R3: offsets", offsetsOf(rig.Messages(t, conn, "cut", 0, afterGap+1)), []uint64{0, afterGap})

	source.Append("resumed", ot.Chunk{Offset: 2, Timestamp: began, Entries: ot.Messages("b")})
	source.SetDown(false)
	site.Await("resumed", mirror.CaughtUp, 3)
	site.Run("backup", filepath.Join(t.TempDir(), "backup"))
	site.Run("mirror promote old --force")
	same(t, "R3: tracking", rig.Tracking(t, conn, "resumed", "p"), "p published 101")
}

// The log of a mirror without messages has no time at all, which must not pass for 1970.
func TestFromRabbit_storedOffsetsHaveNoAge(t *testing.T) {
	t.Parallel()
	source, site := harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
	source.Replace("s")
	site.Run("mirror create old", source.Flags...)
	site.Await("s", mirror.CaughtUp, 0)
	site.Run("tracking set s c 0")
	site.Run("tracking expire s --older-than 1h --yes")
	if list := site.Run("tracking list s"); !strings.Contains(list, "\nc ") || strings.Contains(list, " ago") {
		t.Errorf("the stored offsets are:\n%s", list)
	}
}

// A replica of RabbitMQ may lag, so it must not make a mirror look level.
func TestFromRabbit_readsOnlyFromTheLeader(t *testing.T) {
	t.Parallel()
	first, second, site := harness.StartFakeRabbit(t), harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
	first.Replace("s", user(0, "a"))
	second.Replace("s", user(0, "a"), user(1, "b"))
	site.Run("mirror create old", first.Flags...)
	site.Await("s", mirror.CaughtUp, 1)
	first.Follow(second)
	rig.Eventually(t, "the mirror is promoted", func() bool {
		return site.Node.Run(t, "mirror", "promote", "old").Code == 0
	})
	same(t, "R3: the end", describe(site, "s").NextOffset, 2)
}

// The mirror may hold the only copy of what the source had before it was created again.
func TestFromRabbit_keepsItsLimitsUntilItIsLevel(t *testing.T) {
	t.Parallel()
	source, site := harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
	for _, name := range []string{"same", "emptied", "other"} {
		source.Replace(name, user(0, "a"))
	}
	site.Run("mirror create old", source.Flags...)
	site.Run("mirror status old --wait")
	site.Run("mirror delete old")
	source.Replace("emptied")
	source.Replace("other", user(0, "b"))
	source.Replace("new")
	source.SetMaxAge("7D")
	site.Expect(8, "diverged", "mirror create old", source.Flags...)
	for name, want := range map[string]string{"same": "7D", "new": "7D", "emptied": "", "other": ""} {
		same(t, "the age limit of "+name, describe(site, name).Arguments["max-age"], want)
	}
}

func TestFromRabbit_promotesOnlyWhereConsumersCanContinue(t *testing.T) {
	t.Parallel()
	source, site := harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
	source.Replace("tried", user(0, "a"), user(1, "b"), delta(2, 0))
	source.Replace("gap", user(0, "a"))
	source.Replace("only-tracking", snapshot(5001, ot.Offset("c", 5000)))
	site.Run("mirror create old", source.Flags...)
	site.Run("mirror status old --wait")
	source.Replace("gap", snapshot(2, ot.Offset("c", 1)))
	site.Await("gap", mirror.Overtaken, 0)
	site.Run("mirror resume old --accept-gap")
	site.Run("mirror status old --wait")
	site.Run("tracking set tried c 1 --yes")
	site.Run("tracking set tried trial 1")
	site.Expect(7, `"gap": it ends at offset 1 and its source at 3, so new messages would reuse offsets; publish one message to the source; `+
		`"tried": its stored offsets differ from the source's ("c" has 1 here and 0 there)`, "mirror promote old")

	site.Run("tracking set tried c 0 --yes")
	source.Append("gap", user(3, "b"))
	site.Run("mirror promote old")
	same(t, "R3: the end of a stream without messages", describe(site, "only-tracking").NextOffset, 5001)
}

func TestFromRabbit_takesSilenceForNoEmptyStream(t *testing.T) {
	t.Parallel()
	source, site := harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
	source.Replace("full", user(0, "a"))
	source.Replace("empty")
	source.SetSilent(true)
	site.Run("mirror create old", source.Flags...)
	site.Run("mirror promote old --stream empty") // gives the other worker 2 s
	same(t, "the state", site.Await("full", "", 0).State, mirror.Copying)
	source.SetSilent(false)
	site.Await("full", mirror.CaughtUp, 1)
}

func TestFromRabbit_lastCountsMessagesAndNotHoles(t *testing.T) {
	t.Parallel()
	source, site := harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
	source.Replace("s", ot.Chunk{Offset: 3, Timestamp: began, Entries: ot.Messages("a", "b", "c")},
		delta(6, 3), delta(7, 4), delta(8, 5), delta(9, 5), delta(10, 5), user(11, "d"), delta(12, 11), user(13, "e"))
	site.Run("mirror create old", source.Flags...)
	site.Await("s", mirror.CaughtUp, 14)
	for last, want := range map[int]string{1: "e", 2: "de", 3: "cde", 4: "bcde", 5: "abcde", 6: "abcde", 99: "abcde"} {
		out := site.Node.Run(t, "consume", "s", "--raw", "--last", fmt.Sprint(last)).Want(0)
		same(t, fmt.Sprint("V10: --last ", last), strings.ReplaceAll(out, "\n", ""), want)
	}
}
