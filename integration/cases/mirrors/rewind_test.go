//go:build cases

package mirrors

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
)

// awaitRewindPoint waits until a forced promotion would leave the offsets of a feed as they are.
func awaitRewindPoint(s rig.Site, feed string) {
	rig.Eventually(s.T, "the rewind point has the newest offsets", func() bool {
		return !strings.Contains(s.Run("mirror promote --force --dry-run", feed), "would be rewound")
	})
}

func awaitOffset(s rig.Site, reference string, want uint64) {
	conn := s.Connect()
	rig.Eventually(s.T, "R3: the offset is copied", func() bool {
		got, err := conn.QueryOffset(s.T.Context(), reference, "orders")
		return err == nil && got == want
	})
}

// A worker's offset has reached the standby, and its invoices have not. The promotion rewinds the worker, also
// after the invoices were promoted alone, and after the death of the mirror's leader. So does a restore of the standby's backup.
func TestPromote_rewindsOffsetsThatAreAheadOfAnotherStream(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, 3, harness.WithKafka)
	a, b := rig.Site{T: t, Node: harness.Start(t)}, rig.Site{T: t, Node: cluster.Nodes[0]}
	addUser(a, "mover", rig.SourcePassword, "administrator")
	a.Run("stream create orders")
	a.Run("stream create invoices")
	conn, way := a.Connect(), wayTo(a)
	for id := range uint64(5) {
		publish(t, conn, "orders", "", id)
	}
	a.Run("tracking set orders worker 1")
	b.Run("mirror create dr", way.flag)
	awaitOffset(b, "worker", 1)
	awaitRewindPoint(b, "dr")

	invoices := describe(a, "invoices").Incarnation
	way.setForStreams(func(r *http.Request) bool { return r.URL.Query().Get("incarnation") != invoices })
	b.Await("invoices", mirror.Unreachable, 0)
	publish(t, conn, "invoices", "", 1)
	a.Run("tracking set orders worker 4 --yes")
	a.Run("tracking set orders newer 3")
	awaitOffset(b, "newer", 3)
	a.Kill()
	folder, restored := t.TempDir(), rig.Site{T: t, Node: harness.Start(t)}
	b.Run("backup", folder)
	same(t, "a restore names consumers", strings.Contains(restored.Run("restore -o json", folder), "consumers_ahead"), false)
	same(t, "R3: the restored offsets", rig.Tracking(t, restored.Connect(), "orders", "worker", "newer"), "worker stored 1")
	same(t, "R3: the end of the invoices", promoteOne(b, "dr --force --stream invoices")[0], 0)
	b.Expect(0, "2 stored offsets would be rewound", "mirror promote dr --force --dry-run")
	for _, advice := range []string{`"newer" of "orders"`, "must subscribe at first", "start it before the publishers", "reuses its offsets", "under another name"} {
		b.Expect(0, advice, "mirror promote dr --force --dry-run")
	}

	leader := cluster.Leader("orders")
	leader.Kill()
	b.Node = cluster.Others(leader)[0]
	b.Await("orders", mirror.Unreachable, 5)
	b.Expect(0, "stop Kafka Connect", "mirror promote dr --force --dry-run")
	b.Expect(0, "stop running consumers first", "mirror promote dr --force")
	same(t, "R3: the offsets", rig.Tracking(t, b.Connect(), "orders", "worker", "newer"), "worker stored 1")
}

// A mirror that has stopped holds no rewind point back. The promotion names the consumers, and its command rewinds them.
func TestPromote_namesConsumersThatMayBeAheadOfAStoppedMirror(t *testing.T) {
	t.Parallel()
	source, b := harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
	source.Replace("orders", user(7, "a"), user(8, "b"))
	source.Replace("invoices", user(0, "a"))
	b.Run("mirror create dr", source.Flags...)
	b.Await("invoices", mirror.CaughtUp, 1)
	b.Stop()
	source.Replace("invoices", user(5, "c"))
	source.Append("orders", delta(9, 8))
	b.Restart()
	b.Await("invoices", mirror.Overtaken, 1)
	awaitOffset(b, "c", 8)
	awaitRewindPoint(b, "dr")

	var rows []struct {
		Ahead []struct{ Reference, Rewind string } `json:"consumers_ahead"`
	}
	harness.Must(t, json.Unmarshal([]byte(b.Run("mirror promote dr --force --stream orders -o json")), &rows))
	same(t, "the consumers that may be ahead", len(rows[0].Ahead), 1)
	b.Run(strings.TrimPrefix(rows[0].Ahead[0].Rewind, "millrace "))
	awaitOffset(b, "c", 6)
}

func TestPromote_rewindsOffsetsThatAreAheadOfANewStream(t *testing.T) {
	t.Parallel()
	a := rig.Site{T: t, Node: harness.Start(t)}
	b := rig.Site{T: t, Node: harness.Start(t)}
	addUser(a, "mover", rig.SourcePassword, "administrator")
	a.Run("stream create orders")
	for id := range uint64(2) {
		publish(t, a.Connect(), "orders", "", id)
	}
	a.Run("tracking set orders worker 0")
	way := wayTo(a)
	b.Run("mirror create dr", way.flag)
	awaitOffset(b, "worker", 0)
	awaitRewindPoint(b, "dr")

	way.set(func(r *http.Request) bool { return r.URL.Path != "/api/backup/catalog" })
	a.Run("stream create invoices")
	a.Run("tracking set orders worker 1 --yes")
	awaitOffset(b, "worker", 1)
	a.Kill()
	b.Run("mirror promote dr --force")
	same(t, "R3: the offsets", rig.Tracking(t, b.Connect(), "orders", "worker"), "worker stored 0")
}

func TestPromote_namesConsumersThatMayBeAheadOfATakenName(t *testing.T) {
	t.Parallel()
	a := rig.Site{T: t, Node: harness.Start(t)}
	b := rig.Site{T: t, Node: harness.Start(t)}
	addUser(a, "mover", rig.SourcePassword, "administrator")
	a.Run("stream create orders")
	a.Run("stream create invoices")
	b.Run("stream create invoices")
	b.Expect(8, "invoices", "mirror create dr", from(a))
	conn := a.Connect()
	var offset uint64
	rig.Eventually(t, "the worker is named", func() bool {
		publish(t, conn, "orders", "", offset)
		harness.Must(t, conn.StoreOffset("worker", "orders", offset))
		awaitOffset(b, "worker", offset)
		offset++
		return strings.Contains(b.Run("mirror promote dr --force --dry-run --stream orders -o json"), "consumers_ahead")
	})
}
