package route

import (
	"bytes"
	"encoding/hex"
	"os"
	"strings"
	"testing"

	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
	"github.com/millrace/millrace/wire"
)

// goldenRequests are bodies that other versions of the program must understand.
func goldenRequests() map[string][]byte {
	var frame wire.PublishBuilder
	frame.Begin(nil, 1, 7)
	frame.Add(42, []byte("abc"))
	d := declaration{stream: 0x0102030405060708, epoch: 9, publisher: 10, publisherName: "writer"}
	q := nameQuery{stream: 0x0102030405060708, epoch: 9, reference: "reader"}
	at := resolution{stream: 0x0102030405060708, spec: segstore.Spec{Kind: segstore.AtOffset, Offset: 14}}
	since := resolution{stream: 0x0102030405060708, spec: segstore.Spec{Kind: segstore.AtTimestamp, Timestamp: 15}}
	s := offsetUpdate{stream: 0x0102030405060708, epoch: 9, offset: 11, consumerName: "reader"}
	late := tracking.Batch{Stream: 0x0102030405060708, To: tracking.Leader{Epoch: 9}, Stores: []tracking.Held{
		{Ref: "reader", Offset: 11, Since: 25, Age: 26, Cleared: 8},
	}}
	whole := readRequest{stream: 0x0102030405060708, offset: 28, bytes: 4096}
	part := readRequest{stream: 0x0102030405060708, offset: 28, bytes: 29, wantsPart: true, position: 30}
	pipelined := readRequest{stream: 0x0102030405060708, bytes: 4096, id: 34, after: 33}
	commit := offsetCommitRequest{stream: 0x0102030405060708, epoch: 9, offset: 35, consumerName: "reader", metadata: "hi"}
	return map[string][]byte{
		"indexed":  appendIndexAnswer([]chunk.Incarnation{0x0102030405060708, 2}, protocol.Leaderships(0).With(0x0102030405060708, 9, +1)),
		"commit":   commit.append(nil),
		"ordered":  commit.append(appendU64(nil, 36)),
		"refused":  offsetCommitReceipt{position: 37}.append(nil),
		"found":    OffsetCommit{Offset: 35, Known: true, Metadata: "hi"}.append(nil),
		"chained":  pipelined.append(nil),
		"floored":  (&readRequest{stream: 0x0102030405060708, offset: 28, bytes: 4096, floor: 38}).append(nil),
		"both":     (&readRequest{stream: 0x0102030405060708, bytes: 4096, id: 34, after: 33, floor: 38}).append(nil),
		"read":     whole.append(nil),
		"part":     part.append(nil),
		"chunks":   answerWith(30, 0, userChunk(28, 0, 2)),
		"large":    answerWith(28, 5000),
		"watch":    watchChange{2, false}.append(watchChange{0x0102030405060708, true}.append(nil)),
		"advanced": progress{stream: 2}.append(progress{stream: 0x0102030405060708, readable: true, last: 31, next: 32}.append(nil)),
		"late":     appendLate(nil, &late),
		"judged":   appendLateReceipt(nil, tracking.Receipt{Verdict: tracking.Ended, Clock: 27, Overtaken: []int{0, 3}}),
		"declare":  d.append(nil),
		"publish":  appendPublish(nil, 10, 1, frame.End()[wire.SizeSize:]),
		"packed":   appendPublishPacked(10, packedBatch()),
		"close":    appendU64(nil, 10, 12),
		"question": q.append(nil),
		"store":    s.append(s.append(nil)),
		"known":    appendKnown(nil, 13, true),
		"unknown":  appendKnown(nil, 13, false),
		"extent":   appendU64(nil, 0x0102030405060708),
		"extended": Bounds{16, 17, 18}.append(nil),
		"empty":    Bounds{-1, -1, 0}.append(nil),
		"offset":   at.append(nil),
		"time":     since.append(nil),
		"place":    appendU64(nil, 19),
		"count":    appendCounted(nil, "ann", "shop"),
		"counted":  appendCounts(nil, admission.QuotaCounts{Connections: 22, Channels: 23, InVHost: 24}),
	}
}

func TestRequests_golden(t *testing.T) {
	text, err := os.ReadFile("testdata/requests.hex")
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]string{}
	for line := range strings.Lines(string(text)) {
		name, bytes, _ := strings.Cut(strings.TrimSpace(line), " ")
		want[name] = bytes
	}
	for name, body := range goldenRequests() {
		if got := hex.EncodeToString(body); got != want[name] {
			t.Errorf("%s %s, want %s", name, got, want[name])
		}
	}
}

// FuzzRequests: what can be read is written again as it was, and nothing else is
// taken.
func FuzzRequests(f *testing.F) {
	for _, body := range goldenRequests() {
		f.Add(body)
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		same := func(what string, err error, again []byte) {
			if err == nil && !bytes.Equal(again, body) {
				t.Errorf("%s: %x became %x", what, body, again)
			}
		}
		d, err := decodeDeclaration(body)
		same("declare", err, d.append(nil))
		q, err := decodeQuestion(body)
		same("question", err, q.append(nil))
		claim, err := decodeClaim(body)
		same("claim", err, claim.append(nil))
		value, known, err := decodeKnown(body)
		same("known", err, appendKnown(nil, value, known))
		publisher, entries, frame, err := decodePublish(body)
		same("publish", err, appendPublish(nil, publisher, entries, frame))
		if publisher, b, err := decodePublishPacked(body); err == nil {
			same("packed", nil, appendPublishPacked(publisher, b))
		}
		closed, err := decodeClosed(body)
		same("close", err, appendU64(nil, closed...))
		stream, err := decodeU64[uint64](body)
		same("extent", err, appendU64(nil, stream))
		e, err := decodeBounds(body)
		same("extended", err, e.append(nil))
		p, err := decodeResolution(body)
		same("place", err, p.append(nil))
		user, vhost, err := decodeCounted(body)
		same("count", err, appendCounted(nil, user, vhost))
		c, err := decodeCounts(body)
		same("counted", err, appendCounts(nil, c))
		offset, err := decodeU64[uint64](body)
		same("offset", err, appendU64(nil, offset))
		list, err := decodeStored(body)
		var again []byte
		for _, s := range list {
			again = s.append(again)
		}
		same("store", err, again)
		commit, err := decodeOffsetCommitRequest(body)
		same("commit", err, commit.append(nil))
		position, commit, err := decodeOrderedOffsetCommit(body)
		same("ordered", err, commit.append(appendU64(nil, position)))
		answer, err := decodeOffsetCommitReceipt(body)
		same("refused", err, answer.append(nil))
		committed, err := decodeOffsetCommit(body)
		same("found", err, committed.append(nil))
		streams, covers, err := decodeIndexAnswer(body)
		same("indexed", err, appendIndexAnswer(streams, covers))
		late, err := decodeLate(body)
		same("late", err, appendLate(nil, &late))
		receipt, err := decodeLateReceipt(body)
		same("judged", err, appendLateReceipt(nil, receipt))
		read, err := decodeRead(body)
		same("read", err, read.append(nil))
		chunks, found, err := decodeAnswer(testStream, 28, body)
		same("chunks", err, answerWith(found.next, found.tooLarge, chunks))
		watches, err := decodeWatches(body)
		again = nil
		for _, w := range watches {
			again = w.append(again)
		}
		same("watch", err, again)
		advanced, err := decodeProgress(body)
		again = nil
		for _, p := range advanced {
			again = p.append(again)
		}
		same("advanced", err, again)
	})
}

// TestStatuses: each error of replicas is the same on both sides.
func TestStatuses(t *testing.T) {
	for _, row := range statuses {
		if got := statusOf(errorOf(row.status)); got != row.status {
			t.Errorf("status %d comes back as %d", row.status, got)
		}
	}
	if errorOf(0xfe00) == nil {
		t.Error("an unknown status is no error")
	}
}
