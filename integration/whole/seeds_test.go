package whole

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

var (
	seeds        = flag.String("seeds", "", "the seeds that TestSeeds and TestSites run: 7, or 1..600")
	budget       = flag.Duration("seeds-for", 0, "start no seed after this time")
	firstFailure = flag.Bool("first-failure", false, "start no seed after one has failed")
)

// longRun is the number of seeds in which each step and event must happen.
const longRun = 200

// These are the events of a long run, besides the steps that its scripts have.
var (
	workloadEvents = []string{
		"messages", "stores", "rolls", "compactions", "deletions by retention", "resumes", "handovers",
		"added partitions", "bound partitions", "checked starts", "copied offsets", "parked offsets", "publisher stops", "publisher kills", "consumer stops", "consumer kills",
		"member stops", "member kills", "relay stops", "relay kills",
	}
	clusterEvents = []string{"dropped duplicates", "new disks", "old copies", "demoted dead voters", "namesakes", "revocations of read", "revocations of write", "revocations of both"}
	siteEvents    = []string{
		"lost messages", "lossless recoveries", "messages during a switch", "backlogs during a switch", "relay advice", "named losses",
		"kafka switches", "kafka calls at a former primary", "kafka recoveries", "lost kafka records", "added kafka partitions",
		"resent batches", "commits of only metadata", "packed chunks in mirrors", "plain chunks after packed ones",
	}
)

// These are the seeds of CI's default form. They must have the events below, as each long run must.
const (
	ciSeeds     = "1..28"
	ciSiteSeeds = "1..14"
)

var (
	ciEvents     = []string{"growths by several", "checked activations", "unwiped hosts", "revocations"}
	ciSiteEvents = append(slices.Concat(ledEvents("grow", "restore", "switch", "failover"), protocolEvents("grow", "restore", "switch")),
		"beating sticky members", "beating range members", "beating static members", "commits of an earlier life",
		"searches after a restore", "searches of tiered topics",
		"refused strays", "restarts of a former primary", "returns of a replaced cluster", "thinned tables after a move")
)

const (
	clusterSteps = "start stop kill cut heal close open empty copy restore remove drain undrain define quorum settle roll lookups swap succeed strangers namesake rehost unwiped isolate leader grow bind prefix revoke grant"
	siteSteps    = "follow change create delete publish restart detach rotate part drill switch failover rebuild takeover backup restore grow bind prefix pause rewind skip"
)

func TestSeeds(t *testing.T) {
	sum := runSeeds(t, "seed", *seeds, Generate)
	exempt := sum.of(func(r Result) int { return min(len(r.Exempt), 1) })
	fmt.Printf("FIGURE whole nodes: %v; %d checked by M1 alone, %d changes of definitions, %d quorums\n",
		sum.describe(*seeds), exempt, sum.of(func(r Result) int { return r.Definitions }), sum.of(func(r Result) int { return r.Quorums }))
	if len(sum) >= 20 && 2*exempt > len(sum) {
		t.Error("most seeds break the assumptions of M2 to M5, so they check too little")
	}
	sum.require(t, clusterSteps, slices.Concat(workloadEvents, clusterEvents, ciEvents))
	sum.requireInCI(t, *seeds, ciSeeds, ciEvents)
}

func TestSites(t *testing.T) {
	sum := runSeeds(t, "seed", *seeds, GenerateSites)
	fmt.Printf("FIGURE two sites: %v\n", sum.describe(*seeds))
	sum.require(t, siteSteps, slices.Concat(workloadEvents, siteEvents, ciSiteEvents))
	sum.requireInCI(t, *seeds, ciSiteSeeds, ciSiteEvents)
}

func runSeeds(t *testing.T, kind, seeds string, generate func(seed uint64) Script) (sum results) {
	if seeds == "" {
		t.Skip("make whole runs seeds")
	}
	from, to, _ := strings.Cut(seeds, "..")
	var next, last uint64
	if _, err := fmt.Sscan(from+" "+cmp.Or(to, from), &next, &last); err != nil || next > last {
		t.Fatalf("%s is no range of seeds: %v", seeds, err)
	}
	began := time.Now()
	var mu sync.Mutex // guards next and sum
	take := func() (seed uint64, ok bool) {
		mu.Lock()
		defer mu.Unlock()
		late := *budget > 0 && time.Since(began) > *budget
		enough := *firstFailure && t.Failed()
		next++
		return next - 1, next-1 <= last && !late && !enough
	}
	var workers sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for seed, ok := take(); ok; seed, ok = take() {
				result := run(t, fmt.Sprint(kind, " ", seed), generate(seed))
				mu.Lock()
				sum = append(sum, result)
				mu.Unlock()
			}
		})
	}
	workers.Wait()
	return sum
}

type results []Result

func (all results) of(value func(Result) int) (sum int) {
	for _, r := range all {
		sum += value(r)
	}
	return sum
}

func (all results) median(event string) int {
	var counts []int
	for _, r := range all {
		counts = append(counts, r.Events[event])
	}
	slices.Sort(counts)
	return counts[len(counts)/2]
}

func (all results) describe(seeds string) string {
	mean := func(value func(Result) time.Duration) float64 {
		return float64(all.of(func(r Result) int { return int(value(r).Milliseconds()) })) / 1000 / float64(len(all))
	}
	return fmt.Sprintf("%d seeds of %s, %d failed; the median seed has %d messages, %d stores, %d rolls and %d compactions; the mean seed takes %.1f CPU seconds for %.0f virtual ones",
		len(all), seeds, all.of(func(r Result) int { return min(len(r.Violation), 1) }),
		all.median("messages"), all.median("stores"), all.median("rolls"), all.median("compactions"),
		mean(func(r Result) time.Duration { return r.CPU }), mean(func(r Result) time.Duration { return r.Took }))
}

// require prints all counts, and fails a long run in which a step or an event never happened.
func (all results) require(t *testing.T, steps string, events []string) {
	counts := map[string]int{}
	for verb := range strings.FieldsSeq(steps) {
		counts["step "+verb] = 0
	}
	for _, event := range events {
		counts[event] = 0
	}
	for _, r := range all {
		for event, count := range r.Events {
			if count > 0 { // the nodes also report the counters that only the other kind of seed can raise
				counts[event] += count
			}
		}
	}
	var list []string
	for _, event := range slices.Sorted(maps.Keys(counts)) {
		list = append(list, fmt.Sprint(event, " ", counts[event]))
		if counts[event] == 0 && len(all) >= longRun {
			t.Errorf("none of %d seeds has tested this: %s", len(all), event)
		}
	}
	fmt.Println("in all seeds:", strings.Join(list, ", "))
}

// requireInCI fails a run of just these seeds in which an event never happened.
func (all results) requireInCI(t *testing.T, ran, these string, events []string) {
	if ranAll := *budget == 0 && !t.Failed(); !ranAll || ran != these {
		return
	}
	for _, event := range events {
		if all.of(func(r Result) int { return r.Events[event] }) == 0 {
			t.Errorf("none of CI's seeds has tested this: %s", event)
		}
	}
}
