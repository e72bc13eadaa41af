package speed

import (
	"cmp"
	"encoding/json"
	"flag"
	"maps"
	"math"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/integration/harness"
)

// Rates, and even CPU time per message, depend on the machine: a slower disk makes larger chunks,
// and waking another core costs each virtual machine a different price. The guard removes such
// influences one by one:
//
//   - Every metric is a ratio to the reference broker, measured a few milliseconds apart.
//   - The publisher waits for each burst's confirms, so the load and not the disk sets the chunks.
//   - The files are in memory, so the disk's speed plays no part.
//   - All processes share one core.
//   - A metric fails only if it is over its limit in every attempt, each with new processes.
//
// CPU time shows added work, and elapsed time shows added waits. Neither shows an added sync while
// the files are in memory, so one more scenario uses the disk. The disk adds the same time to both
// brokers, which only moves their ratio towards 1. So the limit for memory holds on every disk.
// stalls_linux_test.go finds the syncs and waits that are too short to show in these ratios.

var (
	guard     = flag.Bool("guard", false, "run TestGuard")
	record    = flag.Bool("record", false, "make TestGuard write new baselines")
	reference = flag.Int("reference", 0, "run as the reference broker, with so many messages in a chunk")
)

const (
	baselinesFile = "baselines.json"
	// costFactorMax is the growth in cost at which a quarter of the speed is lost.
	costFactorMax = 1 / 0.75

	roundsPerAttempt = 11
	readBytes        = 24 << 20
	burstsPerRound   = 8
	recordedAttempts = 5
	// A scenario that is over its limit gets attemptsMin attempts however slow the machine is, and
	// more until repeatWithin after the start.
	attemptsMin  = 4
	attemptsMax  = 8
	repeatWithin = 35 * time.Second
)

func TestMain(m *testing.M) {
	flag.Parse()
	if *reference > 0 {
		serveReference(flag.Arg(0), *reference, flag.Args()[1:])
	}
	m.Run()
}

type scenario struct {
	name   string
	nodes  int
	burst  burst
	read   bool // measure reading, not publishing
	onDisk bool
	// alone, if set, measures Millrace without the reference.
	alone func(scenario, *testing.T) ratios
}

var (
	manyFrames = burst{frames: 40, frameMessages: 100, size: 100}
	tinyFrame  = burst{frames: 1, frameMessages: 10, size: 100}
	smallFrame = burst{frames: 1, frameMessages: 500, size: 100}
	largeFrame = burst{frames: 1, frameMessages: 500, size: 1024}

	scenarios = []scenario{
		{name: "publish 100 B", nodes: 1, burst: manyFrames},
		{name: "publish 1 KiB", nodes: 1, burst: largeFrame},
		{name: "publish 1 KiB", nodes: 1, burst: largeFrame, onDisk: true},
		{name: "read 100 B", nodes: 1, burst: smallFrame, read: true},
		{name: "read 1 KiB", nodes: 1, burst: largeFrame, read: true},
		{name: "replicate 100 B", nodes: 3, burst: manyFrames},
		{name: "replicate 1 KiB", nodes: 3, burst: largeFrame},
		{name: "publish frame by frame", nodes: 1, burst: tinyFrame, alone: scenario.measureWaits},
		{name: "publish frame by frame", nodes: 1, burst: tinyFrame, alone: scenario.countSyncs},
		{name: "replicate frame by frame", nodes: 3, burst: tinyFrame, alone: scenario.measureWaits},
		{name: "replicate frame by frame", nodes: 3, burst: tinyFrame, alone: scenario.countSyncs},
		{name: "publish to 200 streams", nodes: 1, alone: scenario.countSharedSyncs},
		{name: "create streams", nodes: 1, alone: scenario.countCreateSyncs},
	}
)

const onDiskSuffix = " on disk"

// ratios holds the measured values by the name of the metric. Lower is better.
type ratios map[string][]float64

func (r ratios) add(name string, ratio float64) { r[name] = append(r[name], ratio) }

func TestGuard(t *testing.T) {
	if !*guard {
		t.Skip("must not run beside other tests; make bench OF=guard runs it")
	}
	_, err := harness.Binary()
	check(t, err)
	useOneCore(t)
	if *record {
		recordBaselines(t)
		return
	}
	base, begin := readBaselines(t), time.Now()
	attempts, pending := ratios{}, slices.Clone(scenarios)
	tooSlow := func(name string) bool { return slices.Min(attempts[name]) > base.limit(name) }
	for i := range attemptsMax {
		pending = slices.DeleteFunc(pending, func(s scenario) bool {
			isLate := i >= attemptsMin && time.Since(begin) > repeatWithin
			return isLate || !slices.ContainsFunc(s.attempt(t, attempts), tooSlow)
		})
	}
	for name := range base {
		if attempts[name] == nil && !strings.Contains(flag.Lookup("test.run").Value.String(), "/") { // a slash picks scenarios
			t.Errorf("%s has a baseline but was not measured", name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(attempts)) {
		unit := " × the reference"
		if absolute(name) {
			unit = ""
		}
		t.Logf("FIGURE speed guard, %s: %.2f%s; limit %.2f", name, slices.Min(attempts[name]), unit, base.limit(name))
		if tooSlow(name) {
			t.Errorf("%s: every attempt is over the limit of %.2f: %.2f", name, base.limit(name), attempts[name])
		}
	}
}

// useOneCore binds this process, and with it all later children, to one core.
func useOneCore(t *testing.T) {
	cpus, err := AllowedCPUs()
	check(t, err)
	check(t, exec.Command("taskset", "--all-tasks", "--cpu-list", "--pid", strconv.Itoa(cpus[len(cpus)-1]), strconv.Itoa(os.Getpid())).Run())
	runtime.GOMAXPROCS(1)
}

// attempt starts both brokers, adds the median of each metric to into, and returns the metrics' names.
func (s scenario) attempt(t *testing.T, into ratios) (names []string) {
	if !t.Run(s.name, func(t *testing.T) {
		for name, rounds := range s.measure(t) {
			if !(slices.Min(rounds) > 0) || math.IsInf(slices.Max(rounds), 0) {
				t.Fatalf("%s was not measured: %v", name, rounds)
			}
			into.add(name, Median(rounds))
			names = append(names, name)
		}
	}) {
		t.FailNow()
	}
	return names
}

// keepFilesInMemory must precede the test's first call of t.TempDir.
func keepFilesInMemory(t *testing.T) { t.Setenv("GOTMPDIR", "/dev/shm") }

func (s scenario) measure(t *testing.T) ratios {
	if s.alone != nil {
		return s.alone(s, t)
	}
	if !s.onDisk {
		keepFilesInMemory(t)
	}
	millrace, reference := startMillrace(t, s.nodes), startReference(t, s.nodes, s.burst.messages())
	ourRound, theirRound := s.prepare(millrace), s.prepare(reference)
	rounds := ratios{}
	for range roundsPerAttempt {
		ours, theirs := ourRound(), theirRound()
		if s.onDisk {
			rounds.add(s.name+", time"+onDiskSuffix, ours.time/theirs.time)
			continue
		}
		rounds.add(s.name+", CPU", ours.cpu/theirs.cpu)
		// Millrace may put several frames into two chunks, with a fixed wait between them.
		if s.burst.frames == 1 {
			rounds.add(s.name+", time", ours.time/theirs.time)
		}
	}
	return rounds
}

// prepare brings a broker into its steady state, and returns the function that measures a round.
func (s scenario) prepare(b *broker) (round func() cost) {
	stream := b.newStream("measured")
	if s.read {
		stream.fill(s.burst, readBytes)
		b.fillCache(largeFrame) // pushes the stream out, so that it is read from its file
		return stream.read
	}
	b.fillCache(s.burst) // the heap grows until the cache is full
	return func() cost {
		touchFreeMemory(b.t, 2*s.nodes*burstsPerRound*s.burst.bytes())
		return stream.publish(s.burst, burstsPerRound)
	}
}

// touchFreeMemory uses and frees the pages that files get next. A virtual machine returns free
// memory to its host, and the first use of such a page costs many times more than a write to it.
func touchFreeMemory(t *testing.T, length int) {
	pages, err := unix.Mmap(-1, 0, length, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON|unix.MAP_POPULATE)
	check(t, err)
	check(t, unix.Munmap(pages))
}

// baselines are the recorded ratios, by the name of the metric.
type baselines map[string]float64

// absolute reports whether a metric is measured without the reference.
func absolute(name string) bool {
	return countLimits[name] > 0 || strings.HasSuffix(name, syncsSuffix) || strings.HasSuffix(name, waitsSuffix)
}

func (b baselines) limit(name string) float64 {
	if absolute(name) {
		return cmp.Or(countLimits[name], costFactorMax)
	}
	if inMemory, ok := strings.CutSuffix(name, onDiskSuffix); ok {
		return max(1, b[inMemory]) * costFactorMax
	}
	return b[name] * costFactorMax
}

func readBaselines(t *testing.T) (b baselines) {
	text, err := os.ReadFile(baselinesFile)
	check(t, err)
	check(t, json.Unmarshal(text, &b))
	return b
}

func recordBaselines(t *testing.T) {
	attempts, b := ratios{}, baselines{}
	for range recordedAttempts {
		for _, s := range scenarios {
			s.attempt(t, attempts)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(attempts)) {
		t.Logf("%s: %.2f", name, attempts[name])
		if !absolute(name) && !strings.HasSuffix(name, onDiskSuffix) {
			b[name] = math.Round(100*Median(attempts[name])) / 100
		}
	}
	text, err := json.MarshalIndent(b, "", "  ")
	check(t, err)
	check(t, os.WriteFile(baselinesFile, append(text, '\n'), 0o644))
}
