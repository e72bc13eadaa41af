package peers

import (
	"cmp"
	"flag"
	"fmt"
	"log"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
)

const (
	defaultSpan   = 10 * time.Second
	defaultRounds = 3
	// roundBytesMax ends a fast round early. It counts the bodies of messages.
	roundBytesMax = 2_000_000_000
	// warmUpShare is how many times longer a round is than its warm-up.
	warmUpShare = 8
)

var (
	outDir      = flag.String("out", "", "folder for the table and the profiles; TestPeers runs only with it")
	picked      = flag.String("rows", "", "rows to measure, such as K1,L4, or release, kafka, port, shapes or extra; the default is those of the page")
	span        = flag.Duration("time", defaultSpan, "length of a round; all waits and amounts scale with it")
	rounds      = flag.Int("rounds", defaultRounds, "rounds for each broker")
	streamCount = flag.Int("streams", 1000, "streams of the rows with many")
	rabbitDir   = flag.String("rabbitmq", "", "absolute path of RabbitMQ 4; micromamba installs it there")
	profileAll  = flag.Bool("profile", false, "add a round to each row, and profile Millrace in it")
	record      = flag.Bool("record", false, "write the figures into docs/performance.md")
	role        = flag.String("role", "", "run as a child process of TestPeers")
)

// These bounds keep a run short on a machine that freezes all the time.
const (
	repeatsMax    = 2                // of one round
	repeatTimeMax = 20 * time.Second // of one row
)

// scaled adapts a time that suits rounds of the default length to -time.
func scaled(d time.Duration) time.Duration {
	return time.Duration(float64(d) * span.Seconds() / defaultSpan.Seconds())
}

func TestMain(m *testing.M) {
	flag.Parse()
	switch *role {
	case "watch":
		log.Fatal(reportStalls(*span))
	case "read":
		if err := readTail(flag.Arg(0), flag.Arg(1)); err != nil {
			log.Fatal(err)
		}
	case "store":
		if err := consumeAndStore(flag.Arg(0), flag.Arg(1), flag.Arg(2), flag.Arg(3)); err != nil {
			log.Fatal(err)
		}
	default:
		m.Run()
	}
}

// A run is the state that the rows share.
type run struct {
	t         *testing.T             // of the whole run
	kafkas    map[*testing.T]*broker // by the test with which they end
	begin     time.Time
	versions  map[string]string
	results   []*result
	survivors []*survivalCurve
}

// A tolerance says when a kind of round counts as frozen.
type tolerance struct {
	watchInterval   time.Duration // watching takes CPU time from the brokers
	stalledShareMax float64
}

// A broker at full speed causes stalls of up to a tenth by itself, and a repeat would not remove
// those. A p99 is spoiled long before the stalls reach 1 %.
var (
	rateTolerance    = tolerance{3 * time.Millisecond, 0.15}
	latencyTolerance = tolerance{500 * time.Microsecond, 0.003}
)

func TestPeers(t *testing.T) {
	if *outDir == "" {
		t.Skip("measures for minutes; make bench-peers runs it")
	}
	rows := pickRows(t)
	parts := slices.DeleteFunc(slices.Clone(pageParts), func(p pagePart) bool { return !*record || !p.isMeasuredBy(rows) })
	if *record && len(parts) == 0 {
		t.Fatal("the page takes only whole tables; leave out RECORD, or ROWS, TIME and ROUNDS")
	}
	check(t, os.MkdirAll(*outDir, 0o755))
	run := &run{t: t, kafkas: map[*testing.T]*broker{}, begin: time.Now(), versions: map[string]string{}}
	for _, row := range rows {
		result := &result{row: row, rounds: map[*subject][]measurements{}}
		run.results = append(run.results, result)
		t.Run(row.id, func(t *testing.T) { run.measureRow(t, result) })
		fmt.Printf("\nAfter %v:\n%s\n", time.Since(run.begin).Round(time.Second), result.markdown())
		if *picked == "release" && result.verdict(row.lines[0]) != met {
			t.Errorf("%s misses its goal", row.id)
		}
		run.save(t) // an interrupted run keeps its finished rows
	}
	fmt.Printf("\n%s\n", run.save(t))
	for _, part := range parts {
		check(t, os.WriteFile(pagePath, pageWith(t, part.begin, part.text(run)), 0o644))
		if part.begin == pageBegin {
			run.saveCharts(t, filepath.Dir(pagePath))
		}
	}
}

func (run *run) result(id string) *result {
	return run.results[slices.IndexFunc(run.results, func(r *result) bool { return r.id == id })]
}

func pickRows(t *testing.T) []row {
	switch *picked {
	case "":
		return pageRows
	case "release":
		return releaseRows
	case "kafka":
		return slices.Concat(kafkaRows, shapeRows)
	case "port":
		return kafkaRows
	case "shapes":
		return shapeRows
	case "extra":
		return extraRows
	}
	all := slices.Concat(pageRows, releaseRows, kafkaRows, shapeRows, extraRows)
	ids := strings.Fields(strings.ToUpper(strings.ReplaceAll(*picked, ",", " ")))
	for _, id := range ids {
		if !slices.ContainsFunc(all, func(r row) bool { return r.id == id }) {
			t.Fatalf("there is no row %s; rows_test.go lists the rows", id)
		}
	}
	return slices.DeleteFunc(all, func(r row) bool { return !slices.Contains(ids, r.id) })
}

func (run *run) measureRow(t *testing.T, result *result) {
	defer func() { result.failed = t.Failed() }()
	if needs := result.load.needs; needs != nil {
		result.skipped = needs()
		if result.skipped != nil {
			t.Skip(result.skipped)
		}
	}
	subjects := result.subjects()
	if result.load.whole != nil {
		result.load.whole(t, run, result)
		return
	}
	count := *rounds
	if most := result.load.roundsMax; most > 0 {
		count = min(count, most)
	}
	if result.load.peersFrom != "" {
		run.copyPeers(result)
		subjects = subjects[:1]
	}
	for range count {
		// A broker that fails leaves the row, and the others go on.
		var healthy []*subject
		for _, s := range subjects {
			if run.measureRound(t, result, s) {
				healthy = append(healthy, s)
			}
		}
		subjects = healthy
		slices.Reverse(subjects) // a place in the order can be worth a tenth
	}
	if *profileAll {
		t.Run("profile", func(t *testing.T) { run.profileCPU(t, result) })
	}
}

func (run *run) copyPeers(into *result) {
	for _, from := range run.results {
		for _, peer := range into.subjects()[1:] {
			if from.id == into.load.peersFrom {
				into.rounds[peer] = from.rounds[peer]
			}
		}
	}
}

// measureRound adds one round to the result. It repeats a frozen round, and keeps the attempt with
// the fewest stalls. The results play no part in that choice.
func (run *run) measureRound(t *testing.T, result *result, s *subject) (ok bool) {
	limit := rateTolerance
	if result.load.latency {
		limit = latencyTolerance
	}
	var attempts []*round
	for {
		var r *round
		begin := time.Now()
		if !t.Run(s.name, func(t *testing.T) {
			r = run.newRound(t, s)
			r.freezes = watchFreezes(t, limit.watchInterval)
			r.play(result.load)
			t.Logf("%v; stalled %.2f %%", r.measurements, 100*r.stalledShare)
		}) || r == nil { // -run may leave a broker out
			return false
		}
		took := time.Since(begin)
		if len(attempts) > 0 {
			result.repeated += took
		}
		attempts = append(attempts, r)
		if r.stalledShare <= limit.stalledShareMax || len(attempts) > repeatsMax || result.repeated+took > scaled(repeatTimeMax) {
			break
		}
	}
	kept := slices.MinFunc(attempts, func(a, b *round) int { return cmp.Compare(a.stalledShare, b.stalledShare) })
	result.rounds[s] = append(result.rounds[s], kept.measurements)
	if kept.stalledShare > limit.stalledShareMax {
		result.notes = append(result.notes, fmt.Sprintf("%s (%.1f %%)", s.name, 100*kept.stalledShare))
	}
	return true
}

// save writes the charts, and the page's text with all other results to table.md. It returns that text.
func (run *run) save(t *testing.T) string {
	text := run.page() + "## All figures\n\n" + table(run.results) + profiles(run.results)
	check(t, os.WriteFile(filepath.Join(*outDir, "table.md"), []byte(text), 0o644))
	run.saveCharts(t, *outDir)
	return text
}

func (run *run) saveCharts(t *testing.T, dir string) {
	check(t, os.WriteFile(filepath.Join(dir, chartName), []byte(chart(barsOf(run.results))), 0o644))
	if run.survivors != nil {
		check(t, os.WriteFile(filepath.Join(dir, survivalChartName), []byte(survivalChart(run.survivors)), 0o644))
	}
}

// page returns the part of docs/performance.md that has the results.
func (run *run) page() string {
	text := "\n![The messages that each broker still has, second by second](" + survivalChartName + ")\n\n" + pageTable(headlines, run.results)
	text += "\n![The table's ratios, on a logarithmic scale](" + chartName + ")\n\n"
	text += fmt.Sprintf("These are medians of %d rounds on %d cores (%s).", *rounds, runtime.NumCPU(), processor())
	for _, name := range slices.Sorted(maps.Keys(run.versions)) {
		text += fmt.Sprintf(" %s is version %s.", name, run.versions[name])
	}
	if *span != defaultSpan {
		text += fmt.Sprintf(" All times are scaled: a minute lasted %v.", scaled(time.Minute).Round(time.Second))
	}
	if *streamCount != 1000 {
		text += fmt.Sprintf(" The rows for 1,000 streams had %d.", *streamCount)
	}
	if !canWatchFreezes() {
		text += " Stalled rounds were not detected, because that needs real-time priority."
	}
	return text + "\nThe ratio is Millrace's figure divided by the peer's. It is **bold** where another broker is ahead.\n\n"
}

func processor() string {
	text, _ := os.ReadFile("/proc/cpuinfo") // the name is optional
	_, rest, _ := strings.Cut(string(text), "model name\t: ")
	name, _, _ := strings.Cut(rest, "\n")
	return cmp.Or(name, runtime.GOARCH)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
