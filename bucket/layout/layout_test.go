package layout

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// These keys are the examples of ../FORMAT.md. Later releases must read them.
const (
	partKey         = "parts/00000000000000ab/00000000000000000200-00000000000000000100-001772366400000-00000000000000009000-00000000000000000200-00000000000000d1-00000000000000000003-0000004800-0000c0de"
	restorePointKey = "cuts/00000000000000ab-00000000000000000003-000000000060000-001772366400000-00000000000000000050-00000000000000000200-00000000000000000207-00000000000000d2-0000000700-0000c0de"
	manifestKey     = "manifests/000000000060000-001772366400000-0000000900-0000c0de"
	leaseKey        = "claims/00000000000000000007-00000000000000ff"
)

func TestKeys_golden(t *testing.T) {
	const at = 1772366400000
	var v Inventory
	for key, size := range map[string]int64{partKey: 4800, restorePointKey: 700, manifestKey: 900, leaseKey: 3} {
		v.Add(key, size)
	}
	got := []any{v.Of(0xab).Parts, v.Of(0xab).RestorePoints, v.Manifests, v.Leases}
	want := []any{
		[]Part{{0xab, 200, 100, at, catalog.Totals{Bytes: 9000, Messages: 200}, 0xd1, 3, Seal{4800, 0xc0de}, catalog.Generation{}}},
		[]RestorePoint{{0xab, 3, 60000, at, 50, 200, 207, 0xd2, Seal{700, 0xc0de}, catalog.Generation{}, 0}},
		[]Manifest{{60000, at, Seal{900, 0xc0de}}},
		[]catalog.Lease{{Serial: 7, Random: 0xff}},
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if PartsAfter(0xab, catalog.Generation{}, 199) >= partKey || PartsAfter(0xab, catalog.Generation{}, 200) <= partKey || !strings.HasPrefix(restorePointKey, RestorePointsFrom(0xab, catalog.SavedRestorePoint{Epoch: 3, ClockMillis: 60000})) {
		t.Error("a list does not find the part or the restore point")
	}
}

// A mark holds until a later lease, and a malformed one never does.
func TestInventory_left(t *testing.T) {
	const mark = "left/00000000000000000007"
	if LeftKey(7) != mark {
		t.Errorf("the key is %s", LeftKey(7))
	}
	for _, c := range []struct {
		keys    []string
		left    bool
		foreign int
	}{
		{keys: []string{leaseKey}},
		{keys: []string{mark}, left: true},
		{keys: []string{leaseKey, mark}, left: true},
		{keys: []string{leaseKey, LeftKey(6)}},
		{keys: []string{leaseKey, LeftKey(6), LeftKey(8)}, left: true},
		{keys: []string{"left/", "left/7", LeftKey(0), mark + "-1", mark + "/x", "left/18446744073709551615"}, foreign: 6},
	} {
		var v Inventory
		for _, key := range c.keys {
			v.Add(key, 1)
		}
		if v.Left() != c.left || len(v.Foreign) != c.foreign {
			t.Errorf("%q: left is %v, and %q are foreign", c.keys, v.Left(), v.Foreign)
		}
	}
}

func TestKeys_foreign(t *testing.T) {
	for _, key := range []string{
		"", "parts", "parts/", partKey + "-0", partKey + " ", partKey[:len(partKey)-1], "/" + partKey, strings.ToUpper(leaseKey),
		strings.Replace(partKey, "0100", "0200", 1), strings.Replace(partKey, "ab/", "ab-", 1), strings.Replace(partKey, "/000000000000000002", "/+00000000000000002", 1),
		strings.Replace(restorePointKey, "0207", "0199", 1), strings.Replace(restorePointKey, "0003-", "0000-", 1), strings.Replace(restorePointKey, "-00000000000000000003", "-18446744073709551615", 1),
		strings.Replace(manifestKey, "c0de", "C0DE", 1), strings.Replace(leaseKey, "ff", "00", 1),
	} {
		var v Inventory
		v.Add(key, 1)
		if len(v.Foreign) != 1 || len(v.Streams()) > 0 {
			t.Errorf("%q is taken for ours", key)
		}
	}
}

// FuzzKeys checks that every key is either understood exactly, or named.
func FuzzKeys(f *testing.F) {
	for _, key := range []string{partKey, restorePointKey, manifestKey, leaseKey, laterPartKey, laterRestorePointKey} {
		f.Add(key, int64(700))
	}
	f.Fuzz(func(t *testing.T, key string, size int64) {
		var v Inventory
		v.Add(key, size)
		keys, flawed := v.Foreign, v.Flawed
		for _, i := range v.Streams() {
			keys = append(keys, v.Of(i).Keys()...)
			flawed = append(flawed, v.Of(i).Flawed...)
		}
		for _, f := range flawed {
			keys = append(keys, f.Key)
		}
		for _, m := range v.Manifests {
			keys = append(keys, m.Key())
		}
		for _, c := range v.Leases {
			keys = append(keys, LeaseKey(c))
		}
		if !slices.Equal(keys, []string{key}) && !strings.HasPrefix(key, AsidePrefix) {
			t.Errorf("%q became %q", key, keys)
		}
	})
}

func part(first, next chunk.Offset) Part { return Part{Stream: 1, First: first, Next: next} }

// TestCover compares every set of parts over five offsets with a count of each offset.
func TestCover(t *testing.T) {
	var all []Part
	for next := range chunk.Offset(6) {
		for first := range next {
			all = append(all, part(first, next))
		}
	}
	has := func(parts []Part, o chunk.Offset) bool {
		return slices.ContainsFunc(parts, func(p Part) bool { return p.First <= o && o < p.Next })
	}
	for set := range 1 << len(all) {
		var parts []Part
		for i, p := range all {
			if set>>i&1 == 1 {
				parts = append(parts, p)
			}
		}
		chosen, gaps := Cover(parts, 1, 4)
		for o := range chunk.Offset(6) {
			inGap, wanted := slices.ContainsFunc(gaps, func(r Range) bool { return r.First <= o && o < r.Next }), 1 <= o && o < 4
			if inGap != (wanted && !has(parts, o)) || wanted && has(parts, o) != has(chosen, o) {
				t.Fatalf("offset %d of %v: chosen %v, gaps %v", o, parts, chosen, gaps)
			}
		}
	}
}

func TestJudgeLeases(t *testing.T) {
	type leases = []catalog.Lease
	lease := func(serial, random uint64) catalog.Lease { return catalog.Lease{Serial: serial, Random: random} }
	held, pending := lease(5, 1), lease(6, 1)
	for _, row := range []struct {
		held   catalog.Lease
		listed leases
		want   string
	}{
		{held, leases{held}, ""},
		{held, leases{lease(4, 9), held, pending}, ""},
		{held, leases{lease(5, 9), held}, "another cluster has written"},
		{held, leases{held, lease(6, 9)}, "another cluster has written"},
		{held, leases{pending}, "is missing"},
		{held, nil, "is missing"},
		{lease(5, 0), leases{lease(4, 9)}, ""},
		{lease(5, 0), leases{lease(5, 9)}, "another cluster has written"},
	} {
		got := JudgeLeases(&catalog.Bucket{Held: row.held, Pending: leases{pending}}, row.listed)
		if !strings.Contains(got, row.want) || (got == "") != (row.want == "") {
			t.Errorf("holding %v, with %v: %q", row.held, row.listed, got)
		}
	}
}

// TestSweep changes one thing at a time in a folder from which the sweep deletes a manifest, a restore point, a
// part and a deleted stream.
func TestSweep(t *testing.T) {
	do := func(s *catalog.State, bodies ...catalog.Body) *catalog.State {
		for _, body := range bodies {
			next, result, _ := s.Do(catalog.Command{At: 1, Body: body})
			if err := result.Err(); err != nil {
				t.Fatalf("%T: %v", body, err)
			}
			s = next
		}
		return s
	}
	create := func(name string, i chunk.Incarnation) catalog.Body {
		return &catalog.CreateStreams{Streams: []catalog.NewStream{{VHost: "/", Name: name, Incarnation: i, Replicas: []protocol.NodeID{"n1"}}}}
	}
	step := func(s catalog.StoreStep) catalog.Body {
		s.Stream = 1
		s.Epoch = 1
		return &catalog.StoreStreams{Streams: []catalog.StoreStep{s}}
	}
	ref := func(version uint64) catalog.BucketRef { return catalog.BucketRef{Cluster: "c", Version: version} }
	lease := catalog.Lease{Serial: 2, Random: 1}
	state := do(catalog.New(), &catalog.CreateVHost{Name: "/"}, &catalog.PutNode{ID: "n1", Disk: "d"}, &catalog.PutNode{ID: "n2", Disk: "d"},
		&catalog.StartBucket{URL: "u", Cluster: "c"}, &catalog.HaltBucket{Ref: ref(0), Why: "to set the clock"}, &catalog.ResumeBucket{Ref: ref(1), URL: "u", ClockMillis: 999},
		&catalog.RecordLease{Ref: ref(2), Lease: lease}, &catalog.HoldLease{Ref: ref(3), IntervalMillis: 10},
		&catalog.ReportBucket{Cluster: "c", Member: catalog.BucketMember{Node: "n1", KeepMillis: 100}}, create("s", 1),
		step(catalog.StoreStep{Parts: catalog.NewParts{Next: 30}, First: 20, RestorePoint: catalog.SavedRestorePoint{Epoch: 1, ClockMillis: 871}}))
	point := func(stream chunk.Incarnation, epoch chunk.Epoch, clock int64, first chunk.Offset) string {
		return RestorePoint{Stream: stream, Epoch: epoch, ClockMillis: clock, First: first, From: 30, Next: 30}.Key()
	}
	keys := map[string]string{
		"claim": LeaseKey(lease), "manifest": Manifest{ClockMillis: 1}.Key(), "last manifest": Manifest{ClockMillis: 870}.Key(),
		"restore point": point(1, 1, 5, 0), "second restore point": point(1, 1, 870, 10), "last restore point": point(1, 1, 871, 20),
		"part": part(0, 10).Key(), "second part": part(10, 20).Key(), "last part": part(20, 30).Key(), "orphan": point(2, 1, 869, 0),
	}
	const all = "manifest, restore point, part, orphan"
	note := func(stream chunk.Incarnation, next chunk.Offset) string {
		return TimeNote{Of: PartID{Stream: stream, Next: next}}.Key()
	}
	for _, row := range []struct {
		name, lacks, truncated, adds string
		after                        []catalog.Body
		named                        map[chunk.Incarnation]bool
		unread                       bool
		deletes, finds               string
	}{
		{name: "as it is", deletes: all},
		{name: "an expired part has a note", adds: note(1, 10), deletes: all + ", added"},
		{name: "a released part that stays has one", adds: note(1, 20), deletes: all},
		{name: "a released part has gone without its note", adds: note(1, 15), deletes: all + ", added"},
		{name: "a note precedes its part", adds: note(1, 40), deletes: all},
		{name: "a deleted stream has left a note", adds: note(3, 40), deletes: all + ", added"},
		{name: "a manifest names the deleted stream", named: map[chunk.Incarnation]bool{2: true}, deletes: "manifest, restore point, part"},
		{name: "a manifest can't be read", unread: true, deletes: "manifest, restore point, part"},
		{name: "a manifest is truncated", truncated: "last manifest", deletes: "restore point, part", finds: "has 1 bytes"},
		{name: "the deleted stream has a young restore point", adds: point(2, 1, 871, 0), deletes: "manifest, restore point, part"},
		{name: "no old manifest follows its last restore point", adds: point(2, 1, 870, 0), deletes: "manifest, restore point, part"},
		{name: "the stream appears during the list", after: []catalog.Body{create("t", 2)}, deletes: "manifest, restore point, part"},
		{name: "it can be undeleted", after: []catalog.Body{&catalog.DeleteStreams{Streams: []catalog.OldStream{{VHost: "/", Name: "s", Incarnation: 1}}, KeepMillis: 1}}, deletes: "manifest, orphan"},
		{name: "parts are recorded during the list", after: []catalog.Body{step(catalog.StoreStep{Parts: catalog.NewParts{From: 30, Next: 40}})}, deletes: all},
		{name: "the stream is halted", after: []catalog.Body{step(catalog.StoreStep{Halt: "why"})}, deletes: "manifest, orphan"},
		{name: "a part is missing", lacks: "last part", deletes: all, finds: "lacks offsets 20 to 29"},
		{name: "only an earlier restore point needs it", lacks: "second part", deletes: all, finds: "lacks offsets 10 to 19, which a restore"},
		{name: "only an expired restore point needs it", lacks: "part", deletes: "manifest, restore point, orphan"},
		{name: "a part is truncated", truncated: "part", deletes: all, finds: "has 1 bytes"},
		{name: "a needed part is truncated", truncated: "last part", deletes: all, finds: "lacks offsets 20 to 29"},
		{name: "a truncated restore point keeps its parts", truncated: "restore point", lacks: "second restore point", deletes: "manifest, orphan", finds: "has 1 bytes"},
		{name: "an expired restore point has the last copy", lacks: "last part", adds: RestorePoint{Stream: 1, Epoch: 1, ClockMillis: 6, From: 20, Next: 22}.Key(), deletes: all, finds: "lacks"},
		{name: "the last restore point is missing", lacks: "last restore point", deletes: "manifest, orphan"},
		{name: "a restore point is from the future", adds: point(1, 2, 6, 20), deletes: "manifest, orphan", finds: "not written by this cluster"},
		{name: "a foreign key", adds: "parts/x", deletes: all, finds: `"parts/x" is not an object`},
		{name: "a member keeps longer", after: []catalog.Body{&catalog.ReportBucket{Cluster: "c", Member: catalog.BucketMember{Node: "n2", KeepMillis: 101}}}},
		{name: "the cluster is halted", after: []catalog.Body{&catalog.HaltBucket{Ref: ref(4), Why: "why"}}},
		{name: "the claim is missing", lacks: "claim"},
		{name: "a rival has a claim", adds: LeaseKey(catalog.Lease{Serial: 3, Random: 1})},
	} {
		names, listed := map[string]string{row.adds: "added"}, []string{row.adds}
		for name, key := range keys {
			names[key] = name
			if name != row.lacks {
				listed = append(listed, key)
			}
		}
		s := Survey{Inventory: new(Inventory), Before: state, After: do(state, row.after...), Named: row.named}
		for _, key := range slices.Sorted(slices.Values(listed)) {
			if key != "" && key == keys[row.truncated] {
				s.Inventory.Add(key, 1)
			} else if key != "" {
				s.Inventory.Add(key, 0)
			}
		}
		if s.Named == nil && !row.unread {
			s.Named = map[chunk.Incarnation]bool{}
		}
		w, _ := Sweep(&s)
		for _, d := range w.Damage {
			w.Findings = append(w.Findings, catalog.SweepFinding{Text: d.Damage.Fault})
		}
		for i, key := range w.Delete {
			w.Delete[i] = names[key]
		}
		if got := strings.Join(w.Delete, ", "); got != row.deletes || !strings.Contains(fmt.Sprint(w.Findings), row.finds) || row.finds == "" && len(w.Findings) > 0 {
			t.Errorf("%s: deletes %q and finds %v, want %q and %q", row.name, got, w.Findings, row.deletes, row.finds)
		}
	}
}

func TestSweep_batches(t *testing.T) {
	point := func(stream chunk.Incarnation, clock int64) string {
		return RestorePoint{Stream: stream, Epoch: 1, ClockMillis: clock}.Key()
	}
	w := Sweeping{Delete: []string{manifestKey, point(1, 1), point(1, 2), part(0, 1).Key(), point(2, 1), partKey}}
	want := [][]string{{manifestKey}, {point(1, 1), point(2, 1)}, {point(1, 2)}, {part(0, 1).Key(), partKey}}
	if got := w.Batches(); !slices.EqualFunc(got, want, slices.Equal) {
		t.Errorf("got %q, want %q", got, want)
	}
}
