package catalog

import (
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

func TestStored(t *testing.T) {
	w := newWorld(t, "n1")
	old := w.led("old", "n1")
	w.ok(&StartBucket{"u", "c"})
	w.ok(&RecordLease{BucketRef{"c", 0}, Lease{1, 1}})
	w.refused(&HoldLease{Ref: BucketRef{"c", 0}, IntervalMillis: 1}, ErrStaleVersion)
	w.refused(&HoldLease{Ref: BucketRef{"c", 1}, IntervalMillis: 1, Streams: "("}, ErrBadArgument)
	w.ok(&HoldLease{Ref: BucketRef{"c", 1}, IntervalMillis: 1})
	w.refused(&StartBucket{"v", "d"}, ErrUnsafe)
	w.ok(&SaveStreams{"c", []chunk.Incarnation{old.Incarnation}})
	w.shape("old", "e2 v1 n1")

	s := w.led("new", "n1")
	step := func(x StoreStep) Body {
		x.Stream = s.Incarnation
		x.Epoch = max(x.Epoch, 1)
		return &StoreStreams{[]StoreStep{x}}
	}
	want := func(first, next chunk.Offset, messages uint64) {
		t.Helper()
		if got := w.get("new").Stored; got.First != first || got.Next != next || got.Size().Messages != messages {
			t.Errorf("%+v, want the offsets from %d up to %d, and %d messages", got, first, next, messages)
		}
	}
	w.ok(step(StoreStep{Parts: NewParts{Next: 20, Totals: Totals{Messages: 20}}}))
	w.ok(step(StoreStep{Parts: NewParts{Next: 10, Totals: Totals{Messages: 10}}, First: 5, Dropped: Totals{Messages: 5}}))
	want(5, 20, 15)
	w.refused(step(StoreStep{Parts: NewParts{From: 21, Next: 30}}), ErrUnsafe)
	w.refused(step(StoreStep{Epoch: 2, First: 9}), ErrStaleEpoch)
	w.refused(&ResumeStream{s.Incarnation, 1, 0, 20, Stored{Since: 2}}, ErrStaleVersion)
	w.ok(step(StoreStep{First: 40}))
	want(40, 40, 0)

	w.ok(&DeleteStreams{Streams: []OldStream{{"/", "new", s.Incarnation}}, KeepMillis: 1})
	w.ok(&StopBucket{"c"})
	if d, _ := w.state.Deleted(s.Incarnation); d.Stream.Saved() || w.get("old").Saved() || w.state.Bucket() != nil {
		t.Error("the catalog still knows the bucket")
	}
}

func TestStored_staysPacked(t *testing.T) {
	w := newWorld(t, "n1")
	w.ok(&StartBucket{"u", "c"})
	w.ok(&RecordLease{BucketRef{"c", 0}, Lease{1, 1}})
	w.ok(&HoldLease{Ref: BucketRef{"c", 1}, IntervalMillis: 1})
	i := w.led("orders", "n1").Incarnation
	mark := &StoreStreams{[]StoreStep{{Stream: i, Epoch: 1, Packed: true}}}
	for _, body := range []Body{mark, &CreateStreams{Streams: []NewStream{{Stored: Stored{Packed: true}}}}} {
		if got := (Command{Body: body}).version(); got != Release010 {
			t.Errorf("%T needs version %d", body, got)
		}
	}
	for _, body := range []Body{mark, &StoreStreams{[]StoreStep{{Stream: i, Epoch: 1}}}, &ResumeStream{Stream: i, Epoch: 1, Stored: Stored{Since: 2}}} {
		w.ok(body)
		if !w.get("orders").Stored.Packed {
			t.Errorf("after %+v, the stream's parts count as plain", body)
		}
	}
}
