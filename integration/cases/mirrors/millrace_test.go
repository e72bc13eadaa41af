//go:build cases

package mirrors

import (
	"bytes"
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"sort"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
	"github.com/millrace/millrace/wire"
)

func describe(s rig.Site, stream string) admin.Stream {
	s.T.Helper()
	return rig.GetJSON[admin.Stream](s.T, s.Node, "/api/v1/streams/%2F/"+stream)
}

func messages(s rig.Site, stream string, next uint64) []rig.Message {
	s.T.Helper()
	return rig.Messages(s.T, s.Connect(), stream, 0, next)
}

// tracked lists a stream's references with their values.
func tracked(s rig.Site, stream string) (list []struct {
	Reference, Kind string
	Value           uint64
}) {
	s.T.Helper()
	harness.Must(s.T, json.Unmarshal([]byte(s.Run("tracking list -o json", stream)), &list))
	sort.Slice(list, func(i, j int) bool { return list[i].Reference < list[j].Reference })
	return list
}

func from(s rig.Site) string { return "--from-http=" + strings.Replace(s.HTTP, "//", "//mover@", 1) }

// Site A is lost under load, and comes back as a mirror of B. Then B hands the stream back.
func TestFromMillrace_failsOverAndBack(t *testing.T) {
	t.Parallel()
	secure, cluster := harness.StartSecure(t), harness.StartCluster(t, 3)
	a, b := rig.Site{T: t, Node: secure.Node}, rig.Site{T: t, Node: cluster.Nodes[0]}
	a.Run("user add mover --tags administrator")
	b.Run("user add mover --tags administrator")
	a.Run("stream create orders --segment-bytes 64KiB")
	ledger := harness.NewLedger()
	traffic := harness.StartTraffic([]string{a.Stream}, "orders", ledger, 1, 2)
	harness.ReportAtEnd(t, traffic.Problems)
	b.Expect(6, "certificate", "mirror create dr --from-http https://mover@"+secure.HTTPTLS)
	b.Run("mirror create dr --from-http https://mover@"+secure.HTTPTLS, "--from-ca", secure.File("ca.crt"))
	copied := b.Await("orders", mirror.CaughtUp, 1).Next

	leader := cluster.Leader("orders")
	b.Node = cluster.Others(leader)[0]
	leader.Kill()
	b.Await("orders", mirror.CaughtUp, max(copied, describe(a, "orders").NextOffset))
	leader.Restart()
	b.Expect(7, "still changes", "mirror promote dr")
	var promoted []mirror.Outcome
	harness.Must(t, json.Unmarshal([]byte(b.Run("mirror promote dr --force -o json")), &promoted))
	end, after := promoted[0].Next, promoted[0].ContinuesAt
	harness.Must(t, traffic.AwaitConfirms(t.Context()))
	harness.Must(t, traffic.Stop())
	rig.SameMessages(t, messages(b, "orders", end), messages(a, "orders", end))

	// No sequence is ahead of its messages, so publishers that continue from theirs lose nothing.
	sequences := uint64(0)
	for _, r := range tracked(b, "orders") {
		if r.Reference != harness.TrafficReference {
			sequences += r.Value
		}
	}
	same(t, "V15: the sum of the sequences", sequences, end)
	publish(t, b.Connect(), "orders", "late", 1)

	a.Expect(8, "name taken", "mirror create back --dry-run", from(b))
	a.Run("mirror create back --replace", from(b))
	a.Await("orders", mirror.CaughtUp, after+1)
	rig.CheckStream(t, a.Node, "orders.before-failback", ledger, "the kept stream")
	incarnation := describe(a, "orders").Incarnation

	connected, err := b.Connect().DeclarePublisher(t.Context(), client.PublisherConfig{Stream: "orders"})
	harness.Must(t, err)
	b.Run("stream demote orders")
	a.Run("mirror promote back")
	if _, err := connected.Publish([]byte("too late")); err == nil && connected.Drain(t.Context()) == nil {
		t.Error("R3: a demoted stream confirms a message")
	}
	publish(t, a.Connect(), "orders", "late", 2)
	before := describe(b, "orders").Incarnation
	b.Run("mirror create dr --stream orders", from(a))
	b.Await("orders", mirror.CaughtUp, after+2)
	same(t, "the incarnations", []string{describe(a, "orders").Incarnation, describe(b, "orders").Incarnation}, []string{incarnation, before})
	rig.SameMessages(t, messages(b, "orders", after+2), messages(a, "orders", after+2))
	same(t, "R3: tracking", tracked(b, "orders"), tracked(a, "orders"))

	folder := filepath.Join(t.TempDir(), "backup")
	b.Run("backup", folder)
	shown := [][]byte{[]byte(a.Log() + b.Run("mirror list -o json") + b.Run("status -o json"))}
	for _, n := range cluster.Nodes {
		definitions := n.Request("GET", n.Management+"/api/definitions", nil).Want(t, 200)
		shown = append(shown, []byte(definitions), []byte(n.Log()))
	}
	harness.Must(t, filepath.WalkDir(folder, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			var text []byte
			text, err = os.ReadFile(path)
			shown = append(shown, text)
		}
		return err
	}))
	if bytes.Contains(bytes.Join(shown, nil), []byte(rig.SourcePassword)) {
		t.Error("a log, an answer or the backup holds the source's password")
	}
	harness.Must(t, cluster.SameReplicas())
}

// A mirror follows its source's limits and deleted references, and notices a gap. It refuses
// publishers.
func TestFromMillrace_followsRetentionAndOperators(t *testing.T) {
	t.Parallel()
	a := rig.Site{T: t, Node: harness.Start(t)}
	b := rig.Site{T: t, Node: harness.Start(t, "MILLRACE_STREAM__REQUEST_TIMEOUT=1s")}
	a.Run("user add mover --tags administrator")
	a.Run("stream create s --segment-bytes 64KiB")
	conn, id := a.Connect(), uint64(0)
	const long = "a reference that is long enough for an alias"
	fill := func() (next uint64) {
		for range 40 {
			id++
			publish(t, conn, "s", long, id)
		}
		return describe(a, "s").NextOffset
	}
	publish(t, conn, "s", "early", 7)
	publish(t, conn, "s", "forgotten", 9)
	next := fill()
	a.Run("stream trim s --before 30 --yes")
	a.Run("tracking set s kept 35")
	a.Run("tracking set s deleted 36")
	b.Run("policy set short . --max-bytes 1kB --yes")
	b.Run("mirror create dr", from(a))
	b.Await("s", mirror.CaughtUp, next)
	same(t, "R3: the first offsets", []uint64{describe(b, "s").FirstOffset, describe(a, "s").FirstOffset}, []int{30, 30})
	same(t, "the limits", describe(b, "s").Arguments, describe(a, "s").Arguments)
	same(t, "R3: tracking", tracked(b, "s"), tracked(a, "s"))

	refused := b.Connect()
	_, err := refused.DeclarePublisher(t.Context(), client.PublisherConfig{Stream: "s"})
	same(t, "the code for a publisher", client.Code(err), wire.CodeStreamNotAvailable)
	_, err = refused.QuerySequence(t.Context(), long, "s")
	same(t, "the code for a sequence", client.Code(err), wire.CodeStreamNotAvailable)
	const message = `{"routing_key": "s", "payload": "x", "payload_encoding": "string", "properties": {}}`
	if answer := b.Request("POST", b.Management+"/api/exchanges/%2F/amq.default/publish", message); answer.Status < 400 || !strings.Contains(answer.Body, "is a mirror") {
		t.Errorf("a message over HTTP is not refused: %v", answer)
	}

	a.Run("tracking delete s deleted --yes")
	a.Run("tracking delete s forgotten --kind writer --yes")
	a.Run("stream retention s --set max-age=9d")
	a.Run("stream create new")
	b.Expect(0, "2 streams would be promoted", "mirror promote dr --dry-run")
	same(t, "R3: tracking", tracked(b, "s"), tracked(a, "s"))
	same(t, "the age limit", describe(b, "s").Arguments["max-age"], "9D")

	b.Stop()
	end := fill()
	a.Run("stream trim s --before 75 --yes")
	b.Restart()
	same(t, "R3: the end of the overtaken mirror", b.Await("s", mirror.Overtaken, next).Next, next)
	b.Expect(0, "1 stream resumed", "mirror resume dr --accept-gap") // the halt is not recorded yet
	b.Await("s", mirror.CaughtUp, end)
	same(t, "R3: tracking", tracked(b, "s"), tracked(a, "s"))
	same(t, "the audit lines, one for each stream", strings.Count(a.Log(), "export started"), 2)

	b.Run("tracking delete s kept --yes")
	b.Expect(7, `"kept" has none here and 35 there`, "mirror promote dr --stream s")

	// The source frees the name for a mirror of its own, so its stream gets another name.
	rabbit := harness.StartFakeRabbit(t)
	rabbit.Replace("s")
	a.Run("mirror create old --replace", rabbit.Flags...)
	b.Expect(7, "nothing was promoted", "mirror promote dr --stream s")
	b.Await("s", mirror.Diverged, 0)
}
