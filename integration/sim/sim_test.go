package sim

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/scaletest"
)

var (
	seedsFlag   = flag.String("seeds", scaletest.Pick("2..4", "1..6"), "seeds to run: one, or a range a..b")
	traceFlag   = flag.Bool("trace", false, "print the trace of each seed that is run")
	onceFlag    = flag.Bool("once", false, "run each seed once; else twice, or one of four of many, for equal traces (I31)")
	resultsFlag = flag.String("results", "", "file to append results to; seeds that are in it are not run again")
	stretchFlag = flag.Int64("stretch", 1, "run so many times longer: another run of the same kind")
	limitFlag   = flag.Int("failures", 3, "failing seeds after which to stop")
)

// TestMain lets garbage pile up to nine times what lives: a run holds some MB
// and throws away hundreds, so that collecting took a quarter of its time.
func TestMain(m *testing.M) {
	debug.SetGCPercent(800)
	os.Exit(m.Run())
}

// seedRange parses a or a..b.
func seedRange(t *testing.T, s string) (from, to uint64) {
	t.Helper()
	first, last, isRange := strings.Cut(s, "..")
	from, err := strconv.ParseUint(first, 10, 64)
	to = from
	if err == nil && isRange {
		to, err = strconv.ParseUint(last, 10, 64)
	}
	if err != nil || to < from {
		t.Fatalf("seeds %q are not a number or a range a..b", s)
	}
	return from, to
}

// TestSeeds runs the seeds and prints the trace of one that fails. The default is only a few
// seeds, because `make sim` runs a hundred for every change.
func TestSeeds(t *testing.T) {
	from, to := seedRange(t, *seedsFlag)
	done, sum, coverage := readResults(t, *resultsFlag, from, to)
	before := len(done)
	out := openResults(t, *resultsFlag)
	start := time.Now()
	var mu sync.Mutex // guards all below
	todo := slices.DeleteFunc(seedsOf(from, to), func(seed uint64) bool { return done[seed] })
	ran, failures := 0, 0
	var work sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		work.Go(func() {
			for {
				mu.Lock()
				if len(todo) == 0 || failures >= *limitFlag {
					mu.Unlock()
					return
				}
				seed := todo[0]
				todo = todo[1:]
				mu.Unlock()
				r := runTwice(seed, to-from+1 >= manySeeds)
				mu.Lock()
				ran++
				sum.add(&r.Counts)
				coverage.Add(&r.Coverage)
				if r.Err != nil {
					failures++
					report(t, &r)
				} else if *traceFlag {
					fmt.Print(legend, string(bytes.Join(r.Trace, []byte("\n"))), "\n")
				}
				if out != nil {
					writeResult(out, &r)
				}
				mu.Unlock()
			}
		})
	}
	work.Wait()
	t.Logf("%d seeds of %d..%d, %d of them before, %d failures, %.1f s\n%+v",
		before+ran, from, to, before, failures, time.Since(start).Seconds(), sum)
	t.Logf("how often runs came to what an invariant or a rule is about:\n%s", &coverage)
	if missing := coverage.Missing(); before+ran >= coverageSeeds && from < tablesFrom && failures == 0 && len(missing) > 0 {
		t.Errorf("no seed has shown that: %s", strings.Join(missing, "; "))
	}
}

// seedsOf lists a range of seeds, with its share of those that have compact topics.
func seedsOf(from, to uint64) (seeds []uint64) {
	for seed := from; seed <= to; seed++ {
		seeds = append(seeds, seed)
		if from < to && seed < tablesFrom && seed%tablesEvery == 0 {
			seeds = append(seeds, tablesFrom+seed/tablesEvery)
		}
	}
	return seeds
}

// coverageSeeds are enough to come to every state that matters.
const coverageSeeds = 1000

// manySeeds are too many to run each of them twice.
const manySeeds = 100

// twiceEvery is how often one of many seeds is run twice. What makes runs differ does
// so in most of them.
const twiceEvery = 4

// runTwice runs a seed, maybe a second time, and holds the traces against each other.
func runTwice(seed uint64, oneOfMany bool) Result {
	r := Run(seed, *stretchFlag, *traceFlag)
	if *onceFlag || oneOfMany && seed%twiceEvery != 0 {
		return r
	}
	again := Run(seed, *stretchFlag, false)
	if again.Hash != r.Hash {
		a, b := Run(seed, *stretchFlag, true), Run(seed, *stretchFlag, true)
		for i := range a.Trace {
			if i >= len(b.Trace) || !bytes.Equal(a.Trace[i], b.Trace[i]) {
				other := []byte("(nothing)")
				if i < len(b.Trace) {
					other = b.Trace[i]
				}
				r.Err = fmt.Errorf("I31: two runs differ in line %d:\n%s\n%s", i+1, a.Trace[i], other)
				return r
			}
		}
		r.Err = fmt.Errorf("I31: two runs have traces %016x and %016x", r.Hash, again.Hash)
	}
	return r
}

const legend = "      ms   event      what (n = node, s = stream, e = epoch, # = session)\n"

// report prints the end of a failing seed's trace, and how to see all of it.
func report(t *testing.T, r *Result) {
	t.Errorf("seed %d: %v", r.Seed, r.Err)
	lines := Run(r.Seed, *stretchFlag, true).Trace
	if !*traceFlag && len(lines) > 60 {
		lines = lines[len(lines)-60:]
	}
	t.Logf("the end of its trace; all of it: make sim SEED=%d TRACE=1\n%s%s", r.Seed, legend, bytes.Join(lines, []byte("\n")))
}

// result is a line of a results file.
type result struct {
	Seed     uint64
	Hash     string
	Failure  string `json:",omitempty"`
	Counts   Counts
	Coverage Coverage
}

func writeResult(out io.Writer, r *Result) {
	line := result{Seed: r.Seed, Hash: fmt.Sprintf("%016x", r.Hash), Counts: r.Counts, Coverage: r.Coverage}
	if r.Err != nil {
		line.Failure = r.Err.Error()
	}
	b, _ := json.Marshal(line) // numbers and strings only
	_, _ = out.Write(append(b, '\n'))
}

// readResults tells which seeds have passed before, and what they came to.
func readResults(t *testing.T, name string, from, to uint64) (done map[uint64]bool, sum Counts, coverage Coverage) {
	t.Helper()
	done = map[uint64]bool{}
	if name == "" {
		return done, sum, coverage
	}
	b, err := os.ReadFile(name)
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	wanted := map[uint64]bool{}
	for _, seed := range seedsOf(from, to) {
		wanted[seed] = true
	}
	for line := range bytes.Lines(b) {
		var r result
		if json.Unmarshal(line, &r) != nil || r.Failure != "" || !wanted[r.Seed] || done[r.Seed] {
			continue // a line may be truncated where a run was interrupted
		}
		done[r.Seed] = true
		sum.add(&r.Counts)
		coverage.Add(&r.Coverage)
	}
	return done, sum, coverage
}

func openResults(t *testing.T, name string) *os.File {
	t.Helper()
	if name == "" {
		return nil
	}
	f, err := os.OpenFile(name, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	if end, err := f.Seek(0, io.SeekEnd); err == nil && end > 0 {
		_, _ = f.WriteString("\n") // the last line may be truncated
	}
	return f
}
