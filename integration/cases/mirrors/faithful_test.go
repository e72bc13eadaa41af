//go:build cases

package mirrors

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
	"github.com/millrace/millrace/segstore/chunk"
	ot "github.com/millrace/millrace/wire/osiris/osiristest"
)

// retain runs retention, and returns the stream's first offset afterwards.
func retain(s rig.Site, stream string) uint64 {
	s.T.Helper()
	for range 2 { // the first run may only end the newest unit
		harness.Must(s.T, s.Call("POST", "/api/v1/streams/%2F/"+stream+"/retention/run", nil, nil))
	}
	return describe(s, stream).FirstOffset
}

// Each message is an hour old, and large enough for a segment of its own.
func TestFromRabbit_keepsWhatItsSourceStillHas(t *testing.T) {
	t.Parallel()
	source, site := harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
	var log []ot.Chunk
	for offset := range chunk.Offset(4) {
		log = append(log, user(offset, strings.Repeat("x", 70_000)))
	}
	limited := func(key string, value any) map[string]any {
		return map[string]any{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 1000, key: value}
	}
	source.SetArguments(map[string]map[string]any{"aged": limited("x-max-age", "1s"), "sized": limited("x-max-length-bytes", 1000), "capped": limited("x-max-age", "9D")})
	for _, name := range []string{"aged", "sized", "capped"} {
		source.Replace(name, log...)
	}
	site.Run("policy set cap ^capped --operator --max-bytes 1kB --yes")
	site.Run("mirror create old", source.Flags...)
	site.Run("mirror status old --wait")
	rig.Eventually(t, "the operator policy deletes", func() bool { return retain(site, "capped") == 3 })
	same(t, "V21: the first offsets", []uint64{retain(site, "aged"), retain(site, "sized")}, []int{0, 0})

	site.Expect(0, "3 messages", "policy set more ^sized --operator --max-bytes 500 --dry-run")

	source.Replace("aged", log[2:]...)
	rig.Eventually(t, "the mirror follows the source's retention", func() bool { return retain(site, "aged") > 0 })
	same(t, "V21: the first offset", retain(site, "aged"), 2)
	source.SetDown(true)
	site.Kill()
	site.Restart()
	site.Await("sized", mirror.Unreachable, 4)
	same(t, "V21: the first offsets without a source", []uint64{retain(site, "aged"), retain(site, "sized")}, []int{2, 0})
}

// Two policies have the same priority. The mirror follows the one that RabbitMQ chose, also after
// the policies are imported.
func TestFromRabbit_asksWhichPolicyWon(t *testing.T) {
	t.Parallel()
	source, site := harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
	const policies = `{"policies": [{"vhost": "/", "name": "a", "pattern": "^s", "definition": {"max-age": "7D"}},
		{"vhost": "/", "name": "b", "pattern": "^s", "definition": {"max-length-bytes": 200}}]}`
	source.SetSections(policies)
	source.SetInForce(map[string]map[string]any{"s": {"max-age": "7D"}})
	source.Replace("s", user(0, "a"))
	site.Run("mirror create old", source.Flags...)
	same(t, "the limits", describe(site, "s").Arguments, map[string]string{"max-age": "7D"})
	site.Run("mirror promote old --force")
	define(site, 0, "", policies)
	same(t, "the limits with the source's policies", describe(site, "s").Arguments, map[string]string{"max-age": "7D"})
}

// All of RabbitMQ's nodes advertise one address. A stalled replica does not make the mirror look
// complete.
func TestFromRabbit_findsTheLeaderBehindOneAddress(t *testing.T) {
	t.Parallel()
	stalled, leader, site := harness.StartFakeRabbit(t), harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
	stalled.Replace("s", user(0, "a"))
	leader.Replace("s", user(0, "a"))
	site.Run("mirror create old", harness.BehindOneAddress(t, stalled, leader)...)
	site.Await("s", mirror.CaughtUp, 1)
	stalled.Follow(leader)
	leader.Append("s", user(1, "b"))
	site.Run("mirror promote old")
	same(t, "R3: the end", describe(site, "s").NextOffset, 2)
}

// A promotion refuses if the source's node may be only a replica. The feed goes on.
func TestFromRabbit_promotesNothingFromANodeThatMayBeAReplica(t *testing.T) {
	t.Parallel()
	replica, leader, site := harness.StartFakeRabbit(t), harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
	replica.Replace("s", user(0, "a"))
	replica.Follow(leader) // the balancer never leads there
	site.Run("mirror create old", harness.BehindOneAddress(t, replica)...)
	site.Await("s", mirror.CaughtUp, 1)
	site.Expect(7, "may be reading from a replica", "mirror promote old")
	replica.Append("s", user(1, "b"))
	site.Await("s", mirror.CaughtUp, 2)
}

func TestFromRabbit_findsALeaderThatAdvertisesTwoHosts(t *testing.T) {
	t.Parallel()
	source, site := harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
	source.Misname("localhost")
	source.Replace("s", user(0, "a"))
	site.Run("mirror create old", source.Flags...)
	same(t, "the note", site.Await("s", mirror.CaughtUp, 1).Reason, "")
}

// A damaged stream or a huge chunk on the source stops no other mirror.
func TestFromRabbit_keepsUnreadableStreamsApart(t *testing.T) {
	t.Parallel()
	source, site := harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
	for _, name := range []string{"fine", "damaged", "huge", "huge-first"} {
		source.Replace(name, user(0, "a"))
	}
	source.Damage("huge-first", 0, true)
	site.Expect(8, "stream import FOLDER", "mirror create old", source.Flags...)
	site.Await("damaged", mirror.CaughtUp, 1)
	for _, name := range []string{"damaged", "huge"} {
		source.Damage(name, 1, name == "huge")
		source.Append(name, user(1, "b"))
	}
	if m := site.Await("huge", mirror.Refused, 1); !strings.Contains(m.Reason, "stream import FOLDER") {
		t.Errorf("the note is %q", m.Reason)
	}
	rig.Eventually(t, "the two streams fail on their own connections", func() bool {
		all, shared := source.Broken()
		return all-shared >= 8
	})
	before, sharedBefore := source.Broken()
	source.Append("fine", user(1, "b"))
	site.Await("fine", mirror.CaughtUp, 2)
	site.Await("damaged", mirror.Unreachable, 1)
	rig.Eventually(t, "they try again", func() bool {
		all, _ := source.Broken()
		return all >= before+2
	})
	_, shared := source.Broken()
	same(t, "the interruptions of other streams", shared, sharedBefore)
}

// A mirror goes on at the next address when its source's node freezes.
func TestFromRabbit_leavesAFrozenNode(t *testing.T) {
	t.Parallel()
	first, second, site := harness.StartFakeRabbit(t), harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
	first.Replace("s", user(0, "a"))
	second.Replace("s", user(0, "a"), user(1, "b"))
	site.Run("mirror create old", slices.Concat(first.Flags, second.Flags)...)
	site.Await("s", mirror.CaughtUp, 1)
	first.Freeze()
	frozen := time.Now()
	site.Await("s", "", 2)
	t.Logf("FIGURE a frozen RabbitMQ node stalls a mirror for %.1f s", time.Since(frozen).Seconds())
	if time.Since(frozen) > 20*time.Second {
		t.Error("that is far beyond 10 s")
	}
}

// A mirror never shows as diverged while RabbitMQ's leader moves.
func TestFromRabbit_takesANewLeadersSilenceForNoDivergence(t *testing.T) {
	t.Parallel()
	source, site := harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
	source.Replace("s", user(0, "a"))
	site.Run("mirror create old", source.Flags...)
	site.Await("s", mirror.CaughtUp, 1)
	source.SetSilent(true)
	rig.Eventually(t, "the mirror names the cause", func() bool {
		m := site.Await("s", "", 0)
		if m.State == mirror.Diverged {
			t.Fatal("it shows as diverged: ", m.Reason)
		}
		return strings.Contains(m.Reason, "new leader")
	})
	source.SetSilent(false)
	site.Await("s", mirror.CaughtUp, 1)
}

func TestFromMillrace_showsThatItsSourceIsAStoppedMirror(t *testing.T) {
	t.Parallel()
	source, a, b := harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}, rig.Site{T: t, Node: harness.Start(t)}
	source.Replace("s", user(0, "a"))
	a.Run("user add mover --tags administrator")
	a.Run("mirror create old", source.Flags...)
	a.Await("s", mirror.CaughtUp, 1)
	b.Run("mirror create dr", from(a))
	b.Await("s", mirror.CaughtUp, 1)
	source.Replace("s", user(0, "other"))
	rig.Eventually(t, "the second mirror names the cause", func() bool {
		return strings.Contains(b.Await("s", mirror.Unreachable, 1).Reason, "is diverged")
	})
}

func TestFromRabbit_forgetsTheReferencesThatItsSourceForgets(t *testing.T) {
	t.Parallel()
	source, site := harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
	source.Replace("s", user(0, "a"), delta(1, 0))
	site.Run("mirror create old", source.Flags...)
	site.Run("mirror status old --wait")
	site.Run("tracking set s own 0")
	site.Stop()
	source.Append("s", snapshot(2, ot.Offset("d", 0)), user(3, "b"))
	site.Restart()
	site.Await("s", mirror.CaughtUp, 4)
	same(t, "R3: tracking", tracked(site, "s"), "[{d offset 0} {own offset 0} {p writer 103}]")
}

func TestFromMillrace_followsBindingsAndReferences(t *testing.T) {
	t.Parallel()
	a, b := rig.Site{T: t, Node: harness.Start(t)}, rig.Site{T: t, Node: harness.Start(t)}
	for _, site := range []rig.Site{a, b} {
		site.Run("user add mover --tags administrator")
		define(site, 0, "", `{"queues": [{"name": "s", "type": "stream"}], "exchanges": [{"name": "events", "type": "topic"}],
			"bindings": [{"source": "events", "destination": "s", "routing_key": "#"}]}`)
	}
	publish(t, a.Connect(), "s", "p", 1)
	a.Run("tracking set s forgotten 0")
	b.Run("mirror create dr --replace --stream s", from(a))
	b.Run("mirror status dr --wait")
	apart := []string{"guest", "mover", "s.before-failback"}
	same(t, "the definitions", defined(b, apart...), defined(a, apart...))
	b.Run("tracking set s own 0")
	b.Stop()
	a.Run("tracking delete s forgotten --yes")
	b.Restart()
	b.Await("s", mirror.CaughtUp, 1)
	same(t, "R3: tracking", tracked(b, "s"), "[{own offset 0} {p writer 1}]")

	a.Run("stream demote s")
	a.Expect(0, "with 0 mirrors", "mirror create back --stream s", from(b))
	a.Await("s", mirror.Detached, 1)
}

func TestFromRabbit_mirrorsAnEmptyStreamWithAnInitialOffset(t *testing.T) {
	t.Parallel()
	source, site := harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
	source.SetArguments(map[string]map[string]any{"s": {"x-queue-type": "stream", "x-stream-initial-offset": 1000}})
	source.Replace("s")
	site.Run("mirror create old", source.Flags...)
	site.Await("s", mirror.CaughtUp, 0)
	same(t, "the offset that the mirror waits for", describe(site, "s").Arguments["stream-initial-offset"], "1000")
	source.Append("s", user(1000, "a"))
	site.Await("s", mirror.CaughtUp, 1001)
}

func TestFromRabbit_mirrorsStreamsWithOddArguments(t *testing.T) {
	t.Parallel()
	source, site := harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
	source.SetArguments(map[string]map[string]any{"s": {"x-queue-type": "stream", "x-max-length-bytes": 0, "x-stream-max-segment-size-bytes": 0, "x-max-age": "99999999999999Y"}})
	source.Replace("s", user(0, "a"))
	site.Expect(0, "can't declare it with", "mirror create old", source.Flags...)
	site.Await("s", mirror.CaughtUp, 1)
}
