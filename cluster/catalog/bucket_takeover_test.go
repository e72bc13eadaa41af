package catalog

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

func adoptedStream() NewStream {
	n := newStream("adopted", "n1")
	n.Origin = Origin{ID: "bucket/lost", FirstOffset: 18, AdoptedNext: 20}
	n.Stored = Stored{Since: 8, First: 5, Next: 20}
	return n
}

func TestTakeOver(t *testing.T) {
	w := newWorld(t)
	w.ok(&RaiseVersion{To: Release05})
	w.ok(&PutNode{ID: "n1", Disk: "d1", Version: "0.5.0"})
	begin, finish := &BeginTakeOver{URL: "u", Cluster: "lost", Serial: 40}, &FinishTakeOver{Cluster: "lost", Streams: 1, ClockMillis: 900}
	stream := adoptedStream()
	adopt := &CreateStreams{Streams: []NewStream{stream}}
	lease := func(serial uint64) {
		w.ok(&RecordLease{Ref: w.state.Bucket().Ref(), Lease: Lease{Serial: serial, Random: 1}})
		w.ok(&HoldLease{Ref: w.state.Bucket().Ref(), IntervalMillis: 1})
	}
	w.ok(&StartBucket{URL: "u", Cluster: "own"})
	lease(1)
	w.refused(adopt, ErrUnsafe)
	early := w.led("early", "n1")
	w.refused(begin, ErrUnsafe)
	w.ok(&DeleteStreams{Streams: []OldStream{{"/", "early", early.Incarnation}}})

	w.ok(begin)
	w.refused(&BeginTakeOver{URL: "u", Cluster: "other"}, ErrUnsafe)
	w.refused(adopt, ErrUnsafe) // no lease yet
	lease(42)
	w.ok(begin)
	w.refused(finish, ErrUnsafe)
	gapped := stream
	gapped.Stored.Next = 17
	w.refused(&CreateStreams{Streams: []NewStream{gapped}}, ErrBadArgument)
	w.ok(adopt)
	if s := w.get("adopted"); s.Epoch != 8 || s.Stored != stream.Stored || s.Timeline().ID == int64(s.Incarnation) {
		t.Errorf("the adopted stream is %+v", s)
	}
	w.refused(&DeleteStreams{Streams: []OldStream{{"/", "adopted", stream.Incarnation}}}, ErrUnsafe)
	w.refused(finish, ErrUnsafe)
	w.ok(&FinishRestore{Stream: stream.Incarnation})

	w.ok(&HaltBucket{Ref: w.state.Bucket().Ref(), Why: "a rival"})
	w.refused(finish, ErrUnsafe)
	w.ok(begin)
	lease(44)
	w.ok(finish)
	if b := w.state.Bucket(); b.TakingOver || b.ClockMillis != 901 {
		t.Errorf("the bucket is %+v", b)
	}
	w.refused(begin, ErrUnsafe)
}

func TestTakeOver_outagesStayCovered(t *testing.T) {
	var all []Outage
	for i := range chunk.Timestamp(2 * outagesMax) {
		all = append(all, Outage{From: 10 * i, To: 10*i + 5})
	}
	kept := boundOutages(all)
	for _, o := range all {
		if len(kept) > outagesMax || !slices.ContainsFunc(kept, func(k Outage) bool { return k.Contains(o.From+1) && k.Contains(o.To) }) {
			t.Fatalf("%v is not in %v", o, kept)
		}
	}
}

// A cluster that is halted already still learns that it was replaced.
func TestTakeOver_supersedesAHalt(t *testing.T) {
	w := newWorld(t)
	w.ok(&RaiseVersion{To: Release06})
	w.ok(&StartBucket{URL: "u", Cluster: "own"})
	w.ok(&HaltBucket{Ref: w.state.Bucket().Ref(), Why: "no claim", Temporary: true})
	w.ok(&HaltBucket{Ref: w.state.Bucket().Ref(), Why: "replaced", Replaced: 5})
	w.refused(&LiftBucketHalt{w.state.Bucket().Ref()}, ErrUnsafe)
	w.ok(&ResumeBucket{Ref: w.state.Bucket().Ref(), URL: "u"})
	if b := w.state.Bucket(); b.Replaced != 0 {
		t.Errorf("after a resume the record is %+v", b)
	}
}
