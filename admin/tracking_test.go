package admin

import (
	"fmt"
	"net/http"
	"slices"
	"testing"

	"github.com/millrace/millrace/admin/router"
	"github.com/millrace/millrace/tracking"
)

// trackingFixture has a stream with the offsets 5 to 24 and three references.
func trackingFixture(t *testing.T) (*fixture, http.Handler) {
	h := newFixture(t)
	h.fill("s")
	h.trim(ofS)
	h.store("app", 10)
	h.store("a/b", 3)
	return h, h.server().Handler()
}

func (h *fixture) store(reference string, offset uint64) {
	ask[MovedOffset](h, "PUT", trackingPath+"/"+router.Escape(reference), SetOffset{Offset: &offset})
}

// references returns those of the stream s by kind and name.
func (h *fixture) references() map[string]TrackingEntry {
	all := map[string]TrackingEntry{}
	for _, r := range ask[[]TrackingEntry](h, "GET", trackingPath, nil) {
		all[r.Kind+" "+r.Name] = r
	}
	return all
}

// chunkAt finds the messages that begin at an offset in the stream's only segment.
func (h *fixture) chunkAt(offset uint64) Chunk {
	file := ask[[]Segment](h, "GET", ofS+"/segments", nil)[0].File
	chunks := ask[[]Chunk](h, "GET", ofS+"/segments/"+file+"/chunks", nil)
	return chunks[slices.IndexFunc(chunks, func(c Chunk) bool { return c.FirstOffset == offset && c.Records > 0 })]
}

const trackingPath = "/api/v1/streams/%2F/s/tracking"

func TestTracking_looking(t *testing.T) {
	h, handler := trackingFixture(t)
	for query, want := range map[string]int{"": 4, "?kind=offset": 2, "?kind=writer": 2} {
		_, body := call(t, handler, "watcher", "GET", trackingPath+query, nil)
		if list := decode[[]TrackingEntry](t, body); len(list) != want {
			t.Errorf("%q lists %s", query, body)
		}
	}
	_, body := call(t, handler, "watcher", "GET", trackingPath+"/a%2Fb", nil)
	if r := decode[TrackingEntry](t, body); r.Name != "a/b" || r.Kind != KindOffset || r.Value != 3 || *r.Lag != 20 || r.Expired != 1 {
		t.Errorf("a/b: %s", body)
	}
	_, body = call(t, handler, "watcher", "GET", trackingPath+"/app?kind=writer", nil)
	if r := decode[TrackingEntry](t, body); r.Value != 12 || r.LSN != h.chunkAt(5).LSN || r.Lag != nil {
		t.Errorf("the writer: %s", body)
	}
}

// The stream begins at offset 5.
func TestTracking_staleMeansThatAMessageWasMissed(t *testing.T) {
	h, _ := trackingFixture(t)
	h.store("app", 4)
	if all := h.references(); all["offset app"].Stale || !all["offset a/b"].Stale {
		t.Errorf("only offset 3 is stale: %+v", all)
	}
}

// TestTracking_set: a place becomes the offset before it.
func TestTracking_set(t *testing.T) {
	h, handler := trackingFixture(t)
	huge := ^uint64(0)
	three := uint64(3)
	rows := []struct {
		body SetOffset
		want uint64
	}{
		{SetOffset{Offset: &three}, 3}, {SetOffset{Offset: &huge}, huge}, {SetOffset{At: "first"}, 4},
		{SetOffset{At: "last"}, 19}, {SetOffset{At: "next"}, 24}, {SetOffset{At: "time", TimestampMS: h.chunkAt(17).Timestamp}, 16},
	}
	before := uint64(10)
	for _, row := range rows {
		dry := row.body
		dry.DryRun = true
		for _, body := range []SetOffset{dry, row.body} {
			res, text := call(t, handler, "root", "PUT", trackingPath+"/app", body)
			m := decode[MovedOffset](t, text)
			if res.StatusCode != 200 || m.Value != row.want || m.Before == nil || *m.Before != before || m.DryRun != body.DryRun {
				t.Errorf("%+v: %d %s", body, res.StatusCode, text)
			}
			if got := h.references()["offset app"].Value; body.DryRun && got != before {
				t.Errorf("a dry run has stored %d", got)
			}
		}
		before = row.want
		if got := h.references()["offset app"].Value; got != row.want {
			t.Errorf("%+v has stored %d", row.body, got)
		}
	}
	_, text := call(t, handler, "root", "PUT", trackingPath+"/new", SetOffset{At: "first"})
	if m := decode[MovedOffset](t, text); m.Before != nil {
		t.Errorf("a new one: %s", text)
	}
	h.fill("whole")
	if m := ask[MovedOffset](h, "PUT", "/api/v1/streams/%2F/whole/tracking/new", SetOffset{At: "first"}); m.Value != 0 || !m.Removed {
		t.Errorf("nothing is before offset 0: %+v", m)
	}
}

func TestTracking_copyAndDelete(t *testing.T) {
	h, handler := trackingFixture(t)
	for _, body := range []CopyOffset{
		{From: "app", To: "new", DryRun: true}, {From: "app", To: "new"}, {From: "a/b", To: "new", Overwrite: true},
	} {
		res, text := call(t, handler, "root", "POST", trackingPath+"/copy", body)
		if m := decode[MovedOffset](t, text); res.StatusCode != 200 || m.Value != h.references()["offset "+body.From].Value {
			t.Errorf("%+v: %d %s", body, res.StatusCode, text)
		}
		if r, ok := h.references()["offset new"]; ok == body.DryRun || ok && r.Value != h.references()["offset "+body.From].Value {
			t.Errorf("%+v has stored %+v", body, r)
		}
	}
	for _, path := range []string{"/new", "/gone?kind=writer"} {
		if res, text := call(t, handler, "root", "DELETE", trackingPath+path, nil); res.StatusCode != 204 {
			t.Errorf("delete %s: %d %s", path, res.StatusCode, text)
		}
		if res, _ := call(t, handler, "root", "DELETE", trackingPath+path, nil); res.StatusCode != 404 {
			t.Errorf("delete %s again: %d", path, res.StatusCode)
		}
	}
	if len(h.references()) != 3 {
		t.Errorf("%d references are left, want 3", len(h.references()))
	}
}

func TestTracking_expire(t *testing.T) {
	t.Parallel()
	h, handler := trackingFixture(t)
	const old = 3000
	h.until("the offsets are old", func() bool { return *h.references()["offset a/b"].AgeMS >= old })
	h.store("app", 11)
	for _, dry := range []bool{true, false} {
		_, text := call(t, handler, "root", "POST", trackingPath+"/expire", ExpireOffsets{OlderThanMS: old, DryRun: dry})
		if list := decode[[]TrackingEntry](t, text); len(list) != 1 || list[0].Name != "a/b" {
			t.Errorf("dry %v: %s", dry, text)
		}
		if want := map[bool]int{true: 4, false: 3}[dry]; len(h.references()) != want {
			t.Errorf("dry %v leaves %d references, want %d", dry, len(h.references()), want)
		}
	}
	if _, text := call(t, handler, "root", "POST", trackingPath+"/expire", ExpireOffsets{OlderThanMS: old}); text != "[]\n" {
		t.Errorf("nothing is left to expire: %s", text)
	}
}

func TestTracking_failures(t *testing.T) {
	h, handler := trackingFixture(t)
	one := uint64(1)
	rows := []struct {
		name, user, method, path string
		body                     any
		status                   int
		code                     string
	}{
		{"set by one who may only look", "watcher", "PUT", "/app", SetOffset{Offset: &one}, 403, "not_allowed"},
		{"delete likewise", "watcher", "DELETE", "/app", nil, 403, "not_allowed"},
		{"copy likewise", "watcher", "POST", "/copy", CopyOffset{From: "app", To: "b"}, 403, "not_allowed"},
		{"expire likewise", "watcher", "POST", "/expire", ExpireOffsets{OlderThanMS: 1}, 403, "not_allowed"},
		{"unknown kind", "root", "GET", "?kind=reader", nil, 400, "bad_argument"},
		{"unknown reference", "root", "GET", "/none", nil, 404, "reference_missing"},
		{"a reader's as a writer's", "root", "GET", "/a%2Fb?kind=writer", nil, 404, "reference_missing"},
		{"neither offset nor place", "root", "PUT", "/app", SetOffset{}, 400, "bad_argument"},
		{"both", "root", "PUT", "/app", SetOffset{Offset: &one, At: "first"}, 400, "bad_argument"},
		{"unknown place", "root", "PUT", "/app", SetOffset{At: "middle"}, 400, "bad_argument"},
		{"a reference that is too long", "root", "PUT", "/" + fmt.Sprintf("%0256d", 0), SetOffset{Offset: &one}, 400, "bad_argument"},
		{"copy of nothing", "root", "POST", "/copy", CopyOffset{From: "none", To: "b"}, 404, "reference_missing"},
		{"copy over something", "root", "POST", "/copy", CopyOffset{From: "app", To: "a/b"}, 409, "reference_exists"},
		{"copy to nobody", "root", "POST", "/copy", CopyOffset{From: "app"}, 400, "bad_argument"},
		{"a writer that is connected", "root", "DELETE", "/app?kind=writer", nil, 409, "reference_in_use"},
		{"expire of all", "root", "POST", "/expire", ExpireOffsets{}, 400, "bad_argument"},
	}
	for _, row := range rows {
		res, body := call(t, handler, row.user, row.method, trackingPath+row.path, row.body)
		if f := decode[Failure](t, body); res.StatusCode != row.status || f.Code != row.code {
			t.Errorf("%s: %d %s, want %d %s", row.name, res.StatusCode, body, row.status, row.code)
		}
	}
	if len(h.references()) != 4 {
		t.Errorf("refusals have changed something: %v", h.references())
	}
	h.create("/", "empty", nil)
	res, body := call(t, handler, "root", "PUT", "/api/v1/streams/%2F/empty/tracking/app", SetOffset{At: "next"})
	if f := decode[Failure](t, body); res.StatusCode != 409 || f.Code != "stream_empty" {
		t.Errorf("a place in an empty stream: %d %s", res.StatusCode, body)
	}
	h.pretendLeader("")
	res, body = call(t, handler, "root", "GET", trackingPath, nil)
	if res.StatusCode != 503 || decode[Failure](t, body).Code != "not_led" {
		t.Errorf("without a leader: %d %s", res.StatusCode, body)
	}
}

// The stream has the offsets 5 to 24. app has stored 10, and a/b has stored 3.
func TestTracking_countsOnlyTheMessagesThatAMoveSkips(t *testing.T) {
	h, _ := trackingFixture(t)
	h.store(tracking.StartName("java"), 19)
	for _, row := range []struct {
		name     string
		to, want uint64
	}{{"app", 11, 1}, {"app", ^uint64(0), 14}, {"a/b", 4, 0}, {"a/b", 6, 2}, {"new", 6, 2}, {"java", 24, 5}} {
		m := ask[MovedOffset](h, "PUT", trackingPath+"/"+router.Escape(row.name), SetOffset{Offset: &row.to, DryRun: true})
		if m.Skipped == nil {
			t.Errorf("%+v has no count", row)
		} else if *m.Skipped != row.want {
			t.Errorf("%+v skips %d", row, *m.Skipped)
		}
	}
}

// With a 0 beside a remembered start, a move counts from the start, as the lag does.
func TestTracking_aMoveCountsFromTheRememberedStart(t *testing.T) {
	h := newFixture(t)
	h.fill("s")
	h.hold("app", held{"offset": 0, "start": 19})
	if m := ask[MovedOffset](h, "PUT", trackingPath+"/app", SetOffset{Offset: new(uint64(22)), DryRun: true}); m.Skipped == nil || *m.Skipped != 3 {
		t.Errorf("P3: the move is %+v, and must skip 3 messages", m)
	}
	h.hold("twin", held{"offset": 0, "start": 19})
	if m := ask[MovedOffset](h, "POST", trackingPath+"/copy", CopyOffset{From: "app", To: "twin", Overwrite: true}); m.Skipped != nil {
		t.Errorf("a copy that changes nothing skips %d messages", *m.Skipped)
	}
}

// On request, a list has a name with only a remembered start. It has no offset to show, but something to delete.
func TestTracking_aRememberedStartAlone(t *testing.T) {
	h := newFixture(t)
	h.fill("s")
	h.hold("java", held{"start": 19})
	if e, listed := h.references()["offset java"]; listed {
		t.Errorf("the list has %+v unasked", e)
	}
	if e := ask[[]TrackingEntry](h, "GET", trackingPath+"?starts=true&kind=offset", nil)[0]; e.Name != "java" || e.State != StateUnstored || !e.Remembered || e.Position != 20 || *e.Lag != 5 {
		t.Errorf("the list has %+v", e)
	}
	for query, want := range map[string]uint64{"": 25, "&starts=true": 5, "&subscribed=true": 5} {
		if e := ask[TrackingEntry](h, "GET", trackingPath+"/java?unstored=true"+query, nil); *e.Lag != want {
			t.Errorf("with %q, the lag is %d, want %d", query, *e.Lag, want)
		}
	}
	handler := h.server().Handler()
	if res, body := call(t, handler, "root", "GET", trackingPath+"/java", nil); res.StatusCode != 404 {
		t.Errorf("its offset: %d %s", res.StatusCode, body)
	}
	if res, body := call(t, handler, "root", "DELETE", trackingPath+"/java?dry_run=true", nil); res.StatusCode == 404 {
		t.Errorf("a dry run of its deletion: %d %s", res.StatusCode, body)
	}
}

// The Java client takes a stored 0 for none, and then begins at its remembered start.
func TestTracking_aMoveToZeroMovesTheRememberedStart(t *testing.T) {
	h := newFixture(t)
	h.fill("s")
	h.store(tracking.StartName("java"), 19)
	h.store("java", 0)
	if lag := *h.references()["offset java"].Lag; lag != 24 {
		t.Errorf("the lag is %d", lag)
	}
}

func TestTracking_aRewindToZeroRemembersAStart(t *testing.T) {
	h := newFixture(t)
	h.fill("s")
	h.store("java", 9)
	h.store("java", 0)
	conn, _ := h.connect("root", "/", "java")
	if start, err := conn.QueryOffset(t.Context(), tracking.StartName("java"), "s"); err != nil || start != 0 {
		t.Errorf("the remembered start is %d (%v)", start, err)
	}
}
