package planner

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/disks"
	"github.com/millrace/millrace/internal/scaletest"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

const (
	gigabyte = 1 << 30
	terabyte = 1 << 40
)

// fleet is a cluster whose disks are numbers, and whose copies take one round.
type fleet struct {
	t          *testing.T
	state      *catalog.State
	reconciler Reconciler
	now        protocol.Tick
	bytes      map[chunk.Incarnation]float64
	capacity   map[protocol.NodeID]float64
	down       protocol.NodeID

	moves int
	moved float64         // bytes
	took  []time.Duration // by each round
}

func newFleet(t *testing.T, racks ...string) *fleet {
	f := &fleet{
		t: t, state: catalog.New(), now: 1, bytes: map[chunk.Incarnation]float64{}, capacity: map[protocol.NodeID]float64{},
		reconciler: Reconciler{Balancing: Balancing{ByDefault: true, Leaders: true}},
	}
	f.do(f.state.Raise())
	f.do(&catalog.CreateVHost{Name: "/"})
	f.join(racks...)
	return f
}

// racks returns those of so many nodes, which take the given ones in turn.
func racks(nodes int, names ...string) (list []string) {
	for i := range nodes {
		list = append(list, names[i%len(names)])
	}
	return list
}

func (f *fleet) do(body catalog.Body) {
	f.t.Helper()
	state, result, _ := f.state.Do(catalog.Command{Body: body})
	if err := result.Err(); err != nil {
		f.t.Fatalf("%T: %v", body, err)
	}
	f.state = state
}

// join adds a node of one terabyte in each rack. The names count from n1.
func (f *fleet) join(racks ...string) {
	for _, rack := range racks {
		id := protocol.NodeID(fmt.Sprint("n", len(f.capacity)+1))
		f.capacity[id] = terabyte
		f.do(&catalog.PutNode{ID: id, Disk: "d", Rack: rack, Version: "0.4.0"})
	}
}

// create adds streams of the given sizes through n1. The placer chooses their nodes if on is "".
func (f *fleet) create(on string, sizes ...float64) (last chunk.Incarnation) {
	placer := NewPlacer(f.state, everyone)
	placer.SeeSizes(f.measure())
	create, elect := &catalog.CreateStreams{}, &catalog.AssignLeaders{}
	for _, size := range sizes {
		last = chunk.Incarnation(len(f.bytes) + 1)
		f.bytes[last] = size
		place := Placement{Replicas: ids(on)}
		if on == "" {
			place, _ = placer.Place(Wanted{Local: "n1", Salt: mix(uint64(last), "")})
		} else {
			place.Leader = place.Replicas[0]
		}
		create.Streams = append(create.Streams, catalog.NewStream{
			VHost: "/", Name: last.String(), Incarnation: last, Replicas: place.Replicas, Preferred: place.Leader, Copies: len(place.Replicas),
		})
		elect.Leaders = append(elect.Leaders, catalog.Assign{Stream: last, Epoch: 1, Node: place.Leader, Run: 1, ConfigVersion: 1})
	}
	f.do(create)
	f.do(elect)
	return last
}

func times(n int, size float64) []float64 { return slices.Repeat([]float64{size}, n) }

func (f *fleet) up(n protocol.NodeID) bool { return n != f.down }

func (f *fleet) reports() map[protocol.NodeID]Usage {
	reports := map[protocol.NodeID]Usage{}
	for n := range f.state.Nodes() {
		reports[n.ID] = Usage{FreeSpace: int64(f.capacity[n.ID])}
	}
	for s := range f.state.Streams() {
		for _, r := range s.Replicas {
			u := reports[r.Node]
			u.FreeSpace -= int64(f.bytes[s.Incarnation])
			u.Replicas = append(u.Replicas, Size{Stream: s.Incarnation, Bytes: uint64(f.bytes[s.Incarnation])})
			reports[r.Node] = u
		}
	}
	delete(reports, f.down)
	return reports
}

func (f *fleet) measure() *Sizes { return NewSizes(f.state.Version(), f.reports()) }

// begin starts the steps of one round, and tells whether there were any.
func (f *fleet) begin(sizes *Sizes) bool {
	f.t.Helper()
	f.now += ReconcileEvery
	var leaving []chunk.Incarnation
	if f.state.StayingNodes() < f.state.NodeCount() {
		for s := range f.state.Streams() {
			if slices.ContainsFunc(s.Replicas, func(r catalog.Replica) bool { return f.state.Leaving(r.Node) }) {
				leaving = append(leaving, s.Incarnation)
			}
		}
	}
	elections := NewElections()
	elections.sizes = sizes
	f.reconciler.SeeSizes(sizes)
	began := time.Now()
	steps := f.reconciler.Next(f.state, f.up, f.now)
	steps.Added = append(steps.Added, NextSteps(f.state, elections, leaving, f.now).Added...)
	f.took = append(f.took, time.Since(began))
	for _, a := range steps.Added {
		f.moves++
		f.moved += f.bytes[a.Stream]
	}
	for _, c := range Commands(&steps) {
		f.do(c.Body)
	}
	return !steps.Empty()
}

// finish ends the moves under way, as their leaders do.
func (f *fleet) finish() {
	for s := range f.state.Streams() {
		if s.Stable() {
			continue
		}
		i := s.Incarnation
		change := func(r catalog.Replica, voter bool) {
			now, _ := f.state.Incarnation(i)
			f.do(&catalog.ChangeVoters{Changes: []catalog.VoterChange{{
				Stream: i, Epoch: now.Epoch, Version: now.ConfigVersion, Node: r.Node, Registration: r.Registration, Voter: voter,
			}}})
		}
		fresh := s.Replicas[slices.IndexFunc(s.Replicas, func(r catalog.Replica) bool { return !r.Voter })]
		old := s.Replicas[slices.IndexFunc(s.Replicas, catalog.Replica.LeavingVoter)]
		change(fresh, true)
		change(old, false)
		if old.Node == s.Leader.Node {
			f.do(grant(s, s.Epoch+1))
			f.do(&catalog.AssignLeaders{Leaders: []catalog.Assign{{Stream: i, Epoch: s.Epoch + 1, Node: fresh.Node, Run: 1, ConfigVersion: s.ConfigVersion + 2}}})
		}
		f.do(&catalog.RemoveReplicas{Replicas: []catalog.Removed{{Stream: i, Node: old.Node, Registration: old.Registration}}})
	}
}

// settle runs rounds until nothing moves, and returns the number of moves.
func (f *fleet) settle() int {
	f.t.Helper()
	f.moves = 0
	f.moved = 0
	f.took = nil
	for sizes := f.measure(); f.begin(sizes); { // no move changes a size or a capacity
		f.finish()
		if len(f.took) > 2000 {
			f.t.Fatal("the replicas keep moving")
		}
	}
	for _, node := range catalog.Departed(f.state) {
		f.do(&catalog.RemoveNode{ID: node})
	}
	return f.moves
}

func (f *fleet) held() map[protocol.NodeID]float64 {
	held := map[protocol.NodeID]float64{}
	for node, u := range f.reports() {
		held[node] = f.capacity[node] - float64(u.FreeSpace)
	}
	return held
}

func (f *fleet) counts() map[protocol.NodeID]float64 {
	counts := map[protocol.NodeID]float64{}
	for n := range f.state.Nodes() {
		counts[n.ID] = float64(f.state.Load(n.ID).Replicas)
	}
	return counts
}

func sum(of map[protocol.NodeID]float64) (total float64) {
	for _, x := range of {
		total += x
	}
	return total
}

// deviation returns the largest distance from the mean, as a share of the mean.
func deviation(of map[protocol.NodeID]float64) (most float64) {
	for _, x := range of {
		most = max(most, math.Abs(x*float64(len(of))/sum(of)-1))
	}
	return most
}

func (f *fleet) wantEven(what string, of map[protocol.NodeID]float64) {
	f.t.Helper()
	if d := deviation(of); d > 0.1 {
		f.t.Errorf("%s: a node is %.0f %% off the mean: %.4v", what, 100*d, of)
	}
}

func (f *fleet) wantRacks(want int) {
	f.t.Helper()
	for s := range f.state.Streams() {
		in := map[string]bool{}
		for _, r := range s.Replicas {
			n, _ := f.state.Node(r.Node)
			in[n.Rack] = true
		}
		if len(in) != want || len(s.Replicas) != 3 {
			f.t.Fatalf("%s is in %d racks", shape(s), len(in))
		}
	}
}

func (f *fleet) on(i chunk.Incarnation) string {
	s, _ := f.state.Incarnation(i)
	return fmt.Sprint(s.Voters())
}

// unevenSizes spread evenly over the given number of powers of ten, and add up to total.
func unevenSizes(random *rand.Rand, streams int, powers, total float64) []float64 {
	sizes, all := make([]float64, streams), 0.0
	for i := range sizes {
		sizes[i] = math.Pow(10, powers*random.Float64())
		all += sizes[i]
	}
	for i := range sizes {
		sizes[i] *= total / all
	}
	return sizes
}

// A hundred nodes in three racks hold 10,000 streams of very uneven sizes, none above 2 % of a
// node's mean. One cluster is doubled, and one is halved.
func TestRebalance_aHundredNodes(t *testing.T) {
	scaletest.FullOnly(t)
	if testing.Short() {
		t.Skip("it computes much on one goroutine")
	}
	t.Parallel()
	for _, nodes := range []int{200, 50} {
		t.Run(fmt.Sprint("to ", nodes), func(t *testing.T) {
			t.Parallel()
			const mean = 8 * gigabyte
			f := newFleet(t, racks(100, "a", "b", "c")...)
			for node := range f.capacity {
				f.capacity[node] = 3 * mean
			}
			sizes := unevenSizes(rand.New(rand.NewPCG(1, 2)), 10_000, 2.4, 100*mean/3)
			if largest := slices.Max(sizes); largest > 0.02*mean {
				t.Fatalf("the largest stream has %.1f %% of the mean", 100*largest/mean)
			}
			f.create("", sizes...)
			before := f.held()
			f.join(racks(nodes, "a", "b", "c")[min(100, nodes):]...)
			must := 0.0
			for i := range max(nodes, 100) {
				node := protocol.NodeID(fmt.Sprint("n", i+1))
				f.capacity[node] = 3 * mean
				if i >= nodes {
					f.do(&catalog.MarkNode{ID: node, Leaving: true})
					must += before[node]
				} else {
					must += max(before[node]-sum(before)/float64(nodes), 0)
				}
			}
			f.settle()
			f.wantEven("bytes", f.held())
			f.wantRacks(3)
			if f.state.NodeCount() != nodes || f.moved > 1.5*must {
				t.Errorf("%d nodes are left, and %.2f times the needed bytes have moved", f.state.NodeCount(), f.moved/must)
			}
			t.Logf("FIGURE planner, 100 to %d nodes: %d rounds, the median in %v; %d moves with %.2f times the needed bytes; disks within %.1f %% of the mean",
				nodes, len(f.took), slices.Sorted(slices.Values(f.took))[len(f.took)/2].Round(time.Millisecond), f.moves, f.moved/must, 100*deviation(f.held()))
		})
	}
}

func TestRebalance_afterGrowth(t *testing.T) {
	t.Parallel()
	for name, size := range map[string]float64{"empty": 0, "small": 1 << 20, "middling": gigabyte, "large": 10 * gigabyte} {
		for _, names := range [][]string{{""}, {"a", "b", "c"}} {
			f := newFleet(t, racks(6, names...)...)
			f.create("", times(100, size)...)
			f.join(racks(9, names...)...)
			if moves := f.settle(); moves > 200 { // 180 replicas lie above the new mean
				t.Errorf("%s streams: %d moves", name, moves)
			}
			f.wantEven(name+" streams", f.counts())
			f.wantRacks(len(names))
		}
	}
}

func TestRebalance_fillsUnequalDisksAlike(t *testing.T) {
	f := newFleet(t, racks(6, "")...)
	f.capacity["n1"] = 2 * terabyte
	f.capacity["n2"] = terabyte / 2
	f.create("", unevenSizes(rand.New(rand.NewPCG(3, 4)), 300, 2, terabyte)...)
	f.settle()
	fills := f.held()
	for node := range fills {
		fills[node] /= f.capacity[node]
	}
	f.wantEven("fills", fills)
}

// Retention lets sizes swing. Unequal racks keep some nodes far from the mean for good.
func TestRebalance_restsWhileSizesSwing(t *testing.T) {
	random := rand.New(rand.NewPCG(5, 6))
	f := newFleet(t, "a", "a", "a", "a", "a", "b", "b", "c", "c")
	sizes := unevenSizes(random, 200, 2, terabyte)
	f.create("", sizes...)
	swing := func() (moves int) {
		for range 50 {
			for i, size := range sizes {
				f.bytes[chunk.Incarnation(i+1)] = size * (0.9 + 0.2*random.Float64())
			}
			moves += f.settle()
		}
		return moves
	}
	swing()
	if moves := swing(); moves > 2 {
		t.Errorf("%d replicas move", moves)
	}
	f.wantRacks(3)
}

// Any cluster comes to rest, whatever its racks, disks and streams, and no disk overflows for it.
func TestRebalance_comesToAnEnd(t *testing.T) {
	t.Parallel()
	for seed := range scaletest.Pick[uint64](20, 100) {
		random := rand.New(rand.NewPCG(seed, 7))
		f := newFleet(t, racks(3+random.IntN(3), [][]string{{""}, {"a", "b"}, {"a", "b", "c"}}[seed%3]...)...)
		f.create("", unevenSizes(random, 1+random.IntN(40), 6*random.Float64(), 1.2*terabyte*random.Float64())...)
		for range random.IntN(6) {
			f.join([]string{"", "a", "b", "c"}[random.IntN(4)])
		}
		for i := range len(f.capacity) {
			f.capacity[protocol.NodeID(fmt.Sprint("n", i+1))] *= 0.3 + 2*random.Float64()
		}
		f.reconciler.ByDefault = false
		f.settle() // racks come before free space
		before := f.held()
		f.reconciler.ByDefault = true
		if moves := f.settle(); moves > 2*3*len(f.bytes) {
			t.Errorf("seed %d: %d moves for %d streams", seed, moves, len(f.bytes))
		}
		for node, bytes := range f.held() {
			if bytes > max(before[node], f.capacity[node]) {
				t.Errorf("seed %d: %s overflows", seed, node)
			}
		}
	}
}

// One stream fills three disks beside three empty ones. The others leave before the disks are
// tight, without the delay, and although leaders are to stay.
func TestRebalance_aGrowingStreamEndsUpAlone(t *testing.T) {
	f := newFleet(t, racks(6, "a", "b", "c")...)
	f.reconciler.Balancing = Balancing{ByDefault: true, Delay: 1 << 40}
	f.create("n1 n2 n3", times(36, gigabyte)...)
	growing := f.create("n1 n2 n3", 0.5*terabyte)
	if moves := f.settle(); moves > 0 {
		t.Fatalf("%d replicas move before the delay", moves)
	}
	for ; f.bytes[growing] < terabyte; f.bytes[growing] += 0.01 * terabyte {
		f.settle()
	}
	if on, load := f.on(growing), f.counts(); on != "[n1 n2 n3]" || load["n1"]+load["n2"]+load["n3"] != 3 {
		t.Errorf("it is on %s, and the nodes hold %v replicas", on, load)
	}
	f.wantRacks(3)
	f.reconciler = Reconciler{Balancing: Balancing{ByDefault: true, Leaders: true}}
	f.create("", times(10, 0)...)
	if moves := f.settle(); moves > 0 || f.counts()["n1"] != 1 {
		t.Errorf("%d replicas move, and the nodes hold %v", moves, f.counts())
	}
}

func TestRebalance_spares(t *testing.T) {
	each := func(f *fleet, body func(*catalog.Stream) catalog.Body) {
		for s := range f.state.Streams() {
			f.do(body(s))
		}
	}
	for name, row := range map[string]struct {
		prepare func(*fleet)
		stay    string // the nodes that keep all their replicas
	}{
		"nothing": {func(*fleet) {}, ""},
		"streams that an operator has placed": {func(f *fleet) {
			each(f, func(s *catalog.Stream) catalog.Body {
				return &catalog.AddReplicas{Replicas: []catalog.Added{{Stream: s.Incarnation, Node: "n4", Instead: "n3"}}}
			})
			f.finish()
		}, "n1 n2 n4"},
		"pinned replicas": {func(f *fleet) {
			each(f, func(s *catalog.Stream) catalog.Body { return &catalog.PinLeader{Stream: s.Incarnation, Node: "n2"} })
		}, "n2"},
		"leaders that are to stay":         {func(f *fleet) { f.reconciler.Leaders = false }, "n1"},
		"all, if it is off":                {func(f *fleet) { f.reconciler.ByDefault = false }, "n1 n2 n3"},
		"all, before the delay":            {func(f *fleet) { f.reconciler.Delay = 1 << 40 }, "n1 n2 n3"},
		"streams on a node that is down":   {func(f *fleet) { f.down = "n3" }, "n1 n2 n3"},
		"streams on a node that's drained": {func(f *fleet) { f.do(&catalog.MarkNode{ID: "n3", Draining: true}) }, "n1 n2 n3"},
	} {
		f := newFleet(t, racks(6, "")...)
		f.create("n1 n2 n3", times(12, gigabyte)...)
		row.prepare(f)
		f.settle()
		for node, count := range f.counts() {
			if (count == 12) != slices.Contains(ids(row.stay), node) {
				t.Errorf("%s: %s holds %v replicas", name, node, count)
			}
		}
	}
}

func TestRebalance_waitsForNewStreamsToLast(t *testing.T) {
	f := newFleet(t, racks(6, "")...)
	f.reconciler.Delay = 60_000
	f.create("", times(6, 0)...)
	moves := 0
	pass := func(span protocol.Tick) {
		for end := f.now + span; f.now < end; f.now += 1_000 {
			moves += f.settle()
		}
	}
	pass(2 * f.reconciler.Delay)
	moves = 0
	f.create("n1 n2 n3", times(6, 0)...)
	pass(f.reconciler.Delay)
	if moves > 0 {
		t.Errorf("new streams cause %d moves at once", moves)
	}
	pass(2 * f.reconciler.Delay)
	f.wantEven("replicas", f.counts())
}

// A copy of a damaged stream might never end.
func TestRebalance_sparesDamagedStreams(t *testing.T) {
	f := newFleet(t, racks(6, "")...)
	f.create("n1 n2 n3", times(12, gigabyte)...)
	reports := f.reports()
	for i := range reports["n2"].Replicas {
		reports["n2"].Replicas[i].Damaged = true
	}
	if f.begin(NewSizes(0, reports)) || f.begin(nil) {
		t.Error("replicas move that are damaged, or have not been measured")
	}
}

// An absurd report causes no panic, and a node without free space gets nothing.
func TestRebalance_bearsAbsurdReports(t *testing.T) {
	for _, report := range []Usage{{FreeSpace: math.MinInt64}, {FreeSpace: -1, Replicas: []Size{{Stream: 99, Bytes: 1}}}, {FreeSpace: math.MaxInt64, Replicas: []Size{{Stream: 1, Bytes: math.MaxUint64}}}} {
		f := newFleet(t, racks(4, "")...)
		f.create("n1 n2 n3", times(12, gigabyte)...)
		reports := f.reports()
		reports["n4"] = report
		if f.begin(NewSizes(0, reports)) && report.FreeSpace < 0 {
			t.Errorf("%+v: replicas move to a node without free space", report)
		}
	}
}

func TestRebalance_pace(t *testing.T) {
	for size, atOnce := range map[float64]int{0: movesMax, moveBytesMax / 2: 2, 5 * moveBytesMax: 1} {
		f := newFleet(t, racks(3, "")...)
		f.create("", times(60, size)...)
		f.join("")
		f.begin(f.measure())
		if f.moves != atOnce || f.begin(f.measure()) {
			t.Errorf("%d streams of %v bytes move at once, want %d", f.moves, size, atOnce)
		}
	}
}

// A cluster from before 0.4 only gives advice. An order then runs to its end, through a change of
// the metadata's leader, and as its plan has said.
func TestRebalance_anUpgradedClusterWaitsForAnOrder(t *testing.T) {
	f := newFleet(t)
	f.state = catalog.New()
	f.do(&catalog.RaiseVersion{To: catalog.Release03})
	f.do(&catalog.CreateVHost{Name: "/"})
	f.join(racks(6, "")...)
	f.create("n1 n2 n3", times(40, gigabyte)...)
	f.do(f.state.Raise())
	uneven := func() bool { return Uneven(f.state, nil, f.measure(), f.reconciler.Automatic(f.state)) }
	if moves := f.settle(); moves > 0 || !uneven() {
		t.Fatalf("the upgrade moves %d replicas; advice: %v", moves, uneven())
	}
	plan, stale := BalanceReplicas(f.state, nil, f.measure()), NewSizes(0, nil)
	f.do(&catalog.OrderBalance{})
	if f.begin(stale) || len(plan) != 40 {
		t.Fatalf("the order ends before a new measurement, or its plan has %d moves", len(plan))
	}
	f.begin(f.measure())
	f.reconciler = Reconciler{SteadyAfter: SteadyAfter}
	f.finish()
	if f.begin(f.measure()) {
		t.Fatal("the new leader acts before it knows the nodes")
	}
	f.now += SteadyAfter
	f.settle()
	f.wantEven("replicas", f.counts())
	if order := f.state.Balancing().Order; order != 0 || uneven() {
		t.Errorf("order %d is left; advice: %v", order, uneven())
	}
}

// Streams from before 0.3 count for the advice, until an operator moves them.
func TestUneven_sparesWhatAnOperatorHasMoved(t *testing.T) {
	w, _ := cluster(t, "n1", "n2", "n3", "n4", "n5")
	for i := range 10 {
		w.led(fmt.Sprint("s", i), "n1", "n2", "n3")
	}
	w.agree(catalog.Version)
	f := newFleet(t, racks(5, "")...)
	f.state = w.state
	if !Uneven(f.state, nil, f.measure(), true) {
		t.Error("two empty nodes cause no advice")
	}
	for s := range f.state.Streams() {
		f.do(&catalog.AddReplicas{Replicas: []catalog.Added{{Stream: s.Incarnation, Node: "n4", Instead: "n3"}}})
	}
	f.finish()
	if Uneven(f.state, nil, f.measure(), true) {
		t.Error("the advice is to undo the operator's moves")
	}
}

func TestRebalance_anOrderWaitsForAllNodes(t *testing.T) {
	for name, hinder := range map[string]func(f *fleet, on bool){
		"down":    func(f *fleet, on bool) { f.down = map[bool]protocol.NodeID{true: "n4"}[on] },
		"drained": func(f *fleet, on bool) { f.do(&catalog.MarkNode{ID: "n4", Draining: on}) },
		"slow": func(f *fleet, on bool) {
			f.reconciler.SeeDisks(map[protocol.NodeID]disks.State{"n4": map[bool]disks.State{true: disks.Slow}[on]})
		},
		"resting": func(f *fleet, on bool) {
			f.reconciler.nodes = map[protocol.NodeID]livenessPeriod{"n4": {up: true, rest: copyBackoff{until: map[bool]protocol.Tick{true: restMost}[on]}}}
		},
	} {
		f := newFleet(t, racks(4, "")...)
		f.reconciler.ByDefault = false
		f.create("n1 n2 n3", times(12, gigabyte)...)
		f.do(&catalog.OrderBalance{})
		hinder(f, true)
		f.settle()
		if f.state.Balancing().Order == 0 {
			t.Errorf("the order ends while the empty node is %s", name)
		}
		hinder(f, false)
		f.settle()
		if f.state.Balancing().Order != 0 || f.counts()["n4"] != 9 {
			t.Errorf("after n4 was %s, the nodes hold %v, and order %d is left", name, f.counts(), f.state.Balancing().Order)
		}
	}
}

// Each replica of the removed nodes is copied once.
func TestRemoval_ofSeveralNodes(t *testing.T) {
	f := newFleet(t, racks(15, "a", "b", "c")...)
	f.create("", times(600, gigabyte/16)...)
	held := 0
	for i := 7; i <= 15; i++ {
		node := protocol.NodeID(fmt.Sprint("n", i))
		held += f.state.Load(node).Replicas
		f.do(&catalog.MarkNode{ID: node, Leaving: true})
	}
	if moves := f.settle(); moves != held {
		t.Errorf("%d copies for %d replicas", moves, held)
	}
	f.wantRacks(3)
}

func TestPlace_theCreatingNodeHoldsAboutTheMean(t *testing.T) {
	for _, names := range [][]string{{""}, {"a", "b", "c"}, {"a", "b", "c", "d", "e"}} {
		f := newFleet(t, racks(15, names...)...)
		if s, _ := f.state.Incarnation(f.create("", 0)); s.Leader.Node != "n1" {
			t.Errorf("the first stream is %s", shape(s))
		}
		f.create("", times(599, 0)...)
		f.wantEven("replicas", f.counts())
		if moves := f.settle(); moves > 0 {
			t.Errorf("%d racks: %d new replicas move", len(names), moves)
		}
		placer := NewPlacer(f.state, everyone)
		for range 50 {
			if place, _ := placer.Place(Wanted{Local: "n1", Arguments: catalog.Arguments{LeaderLocator: "client-local"}}); place.Leader != "n1" {
				t.Fatalf("the client has asked for n1, and gets %v", place)
			}
		}
	}
}

func TestBalanceReplicas(t *testing.T) {
	w, up := cluster(t, "n1/a", "n2/b", "n3/c", "n4/a", "n5/b")
	for i := range 100 {
		w.led(fmt.Sprintf("s%d", i), "n1", "n2", "n3")
	}
	w.ok(register(w.get("s0"), "n2")) // somebody comes or goes: left alone
	for _, m := range BalanceReplicas(w.state, Eligibilities(w.state, up, nil), nil) {
		s, _ := w.state.Incarnation(m.Stream)
		if s.Name == "s0" {
			t.Error("a stream that is not still is moved")
		}
		to, _ := w.state.Node(m.To)
		from, _ := w.state.Node(m.From)
		if to.Rack != from.Rack {
			t.Errorf("from rack %s to %s, where the stream is already", from.Rack, to.Rack)
		}
		w.ok(&catalog.AddReplicas{Replicas: []catalog.Added{{Stream: m.Stream, Node: m.To}}})
		s, _ = w.state.Incarnation(m.Stream)
		w.ok(w.change(s.Name, m.To, true))
		w.ok(w.change(s.Name, m.From, false))
	}
	for id, want := range map[protocol.NodeID][2]int{"n1": {50, 52}, "n4": {48, 50}, "n2": {50, 52}, "n5": {48, 50}, "n3": {100, 100}} {
		n := 0
		for s := range w.state.Streams() {
			if r, ok := s.Replica(id); ok && r.Voter {
				n++
			}
		}
		if n < want[0] || n > want[1] {
			t.Errorf("%s holds %d, want %v", id, n, want)
		}
	}
}

func TestBalanceReplicas_evenIsLeftAlone(t *testing.T) {
	w, up := cluster(t, "n1", "n2", "n3", "n4!down")
	lopsided(w, 30, "n1", "n2", "n3")
	if got := BalanceReplicas(w.state, Eligibilities(w.state, up, nil), nil); len(got) != 0 {
		t.Errorf("moves %v", got)
	}
}
