package admin

import (
	"maps"
	"net/http"
	"slices"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
	"github.com/millrace/millrace/wire"
)

// held is what the stream s stores for a consumer, under the keys "offset" and "start".
type held map[string]chunk.Offset

func (h *fixture) replica() *replication.Replica {
	stream, _ := h.view().Stream("/", "s")
	replica, err := h.Replicas.find(stream.Incarnation)
	h.must(err)
	return replica
}

// hold bypasses the API, which would add a start to an offset of 0.
func (h *fixture) hold(name string, values held) {
	changes := []replication.TrackingChange{{Reference: name, Forget: true}}
	if offset, ok := values["offset"]; ok {
		changes = append(changes, replication.TrackingChange{Reference: name, Offset: offset})
	}
	if start, ok := values["start"]; ok {
		changes = append(changes, replication.TrackingChange{Reference: tracking.StartName(name), Offset: start})
	}
	_, err := await(h.t.Context(), func(done func([]string, error)) { h.replica().BeginChangeTracking(changes, done) })
	h.must(err)
}

func (h *fixture) heldBy(name string) held {
	values := held{}
	for key, reference := range map[string]string{"offset": name, "start": tracking.StartName(name)} {
		value, ok, err := h.replica().QueryOffset(reference)
		h.must(err)
		if ok {
			values[key] = value
		}
	}
	return values
}

// firstChunkForJava subscribes at "next", as the Java client does if it finds no offset or 0.
func (h *fixture) firstChunkForJava(name string) uint64 {
	conn, err := client.Dial(h.t.Context(), client.Config{
		Addr: h.Status().Addresses.Stream, User: "plain", Password: "guest", Properties: map[string]string{"platform": "Java"},
	})
	h.must(err)
	defer conn.Abort()
	first := make(chan uint64, 1)
	_, err = conn.Subscribe(h.t.Context(), client.ConsumerConfig{
		Stream: "s", Offset: wire.OffsetSpec{Type: wire.OffsetNext}, Properties: map[string]string{"name": name},
		Deliver: func(d *client.Delivery) {
			select {
			case first <- uint64(d.Header.BaseOffset):
			default:
			}
		},
	})
	h.must(err)
	h.publish(conn, "s", "", 1, 10) // a subscription at the end gets this one
	h.until("a chunk arrives", func() bool { return len(first) > 0 })
	return <-first
}

// The consumer began at offset 20, and holds only its automatic 0.
func TestTrackingCopy_aRenamedJavaConsumerKeepsItsStart(t *testing.T) {
	h := newFixture(t)
	h.fill("s")
	h.hold("old", held{"offset": 0, "start": 19})
	m := ask[MovedOffset](h, "POST", trackingPath+"/copy", CopyOffset{From: "old", To: "new"})
	if first := h.firstChunkForJava("new"); first != 20 {
		t.Errorf("the new name begins at %d, want 20", first)
	}
	if *m.Skipped != 20 {
		t.Errorf("P3: the copy reports %d skipped messages, want 20", *m.Skipped)
	}
}

// The source has really handled message 0. Without a remembered start, Java would begin at the end.
func TestTrackingCopy_aPlainZeroSkipsNoBacklog(t *testing.T) {
	h := newFixture(t)
	h.fill("s")
	h.hold("old", held{"offset": 0})
	ask[MovedOffset](h, "POST", trackingPath+"/copy", CopyOffset{From: "old", To: "new"})
	if first := h.firstChunkForJava("new"); first > 1 {
		t.Errorf("the new name skips to %d", first)
	}
}

func TestTrackingCopy_replacesOffsetAndStart(t *testing.T) {
	h := newFixture(t)
	h.fill("s")
	handler := h.server().Handler()
	for _, row := range []struct{ source, want held }{
		{held{"offset": 7}, held{"offset": 7}},
		{held{"offset": 0}, held{"offset": 0, "start": 0}},
		{held{"offset": 0, "start": 19}, held{"offset": 0, "start": 19}},
		{held{"offset": 0, "start": tracking.AtStart}, held{"offset": 0, "start": tracking.AtStart}},
		{held{"offset": tracking.AtStart}, held{"offset": tracking.AtStart}},
		{held{"start": tracking.AtStart}, held{"offset": tracking.AtStart}},
		{held{"start": 19}, held{"start": 19}},
		{held{"start": 0}, held{"start": 0}},
	} {
		h.hold("old", row.source)
		for _, target := range []held{{}, {"start": 3}, {"offset": 0, "start": 22}, {"offset": 22}, {"offset": tracking.AtStart}} {
			h.hold("new", target)
			try := func(q CopyOffset, status int, want held) {
				res, _ := call(t, handler, "root", "POST", trackingPath+"/copy", q)
				if got := h.heldBy("new"); res.StatusCode != status || !maps.Equal(got, want) {
					t.Errorf("%v over %v: status %d leaves %v, want %d and %v", row.source, target, res.StatusCode, got, status, want)
				}
			}
			_, taken := target["offset"]
			if taken {
				try(CopyOffset{From: "old", To: "new"}, http.StatusConflict, target)
			}
			try(CopyOffset{From: "old", To: "new", Overwrite: taken, DryRun: true}, http.StatusOK, target)
			try(CopyOffset{From: "old", To: "new", Overwrite: taken}, http.StatusOK, row.want)
		}
	}
}

// A leader may fail between the two writes, and a 0 without a start sends Java to the end.
func TestTracking_storesTheStartBeforeTheZero(t *testing.T) {
	h := newFixture(t)
	h.fill("s")
	h.store("old", 0)
	ask[MovedOffset](h, "POST", trackingPath+"/copy", CopyOffset{From: "old", To: "new"})
	tracked, err := await(t.Context(), h.replica().BeginTracked)
	h.must(err)
	var order []string
	for _, o := range tracked.Offsets {
		order = append(order, o.Name)
	}
	if want := []string{tracking.StartName("old"), "old", tracking.StartName("new"), "new"}; !slices.Equal(order, want) {
		t.Errorf("the order is %q, want %q", order, want)
	}
}
