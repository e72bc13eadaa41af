package whole

import (
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Result is the outcome of a script.
type Result struct {
	// Violation starts with the rule that was broken. It is empty if all rules held.
	Violation string
	// Exempt says why only M1 was checked from some step on, or is empty.
	Exempt string
	// Confirmed, Definitions and Quorums count what M2 to M4 have judged.
	Confirmed, Definitions, Quorums int
	// Moves counts the steps that two sites have carried out, by verb.
	Moves   map[string]int
	Figures []string
	Took    time.Duration // in virtual time
}

// world is the state of one run. Only the operator's goroutine uses it.
type world struct {
	root     string
	log      *sharedLog
	network  network
	machines map[int]*machine
	calls    []*call // whose outcome is not recorded yet
	defined  definitions
	workload *workload // nil before the step traffic
	// settled is the number of members while no step has disturbed the cluster since settle, or else 0.
	settled int
	result  Result
}

// violation ends a run, as the value of a panic.
type violation string

// Run carries out a script in the folder dir. It must run under testing/synctest. It leaves goroutines behind,
// and nodes change process-wide limits, so the process should run no other script.
func Run(script Script, dir string, log io.Writer) (result Result) {
	time.Sleep(time.Until(time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC))) // nodes distrust the year 2000
	began := time.Now()
	w := &world{root: dir, log: &sharedLog{to: log}, machines: map[int]*machine{}, defined: definitions{}}
	defer func() {
		switch failure := recover().(type) {
		case nil:
		case violation:
			w.result.Violation = string(failure)
		default:
			panic(failure)
		}
		result = w.result
		result.Took = time.Since(began)
	}()
	w.must(os.WriteFile(w.secretFile(), []byte(strings.Repeat("0123456789abcdef", 4)), 0o600))
	for i := range w.network.delay {
		w.network.delay[i].Store(int64(250 * time.Microsecond))
	}
	if steps := script.steps(); len(steps) > 0 && steps[0].verb == "sites" {
		w.runSites(steps)
		return result
	}
	for _, s := range append(script.steps(), parseStep("settle")) {
		w.log.say(s.line)
		w.do(s)
	}
	if w.protected() {
		w.checkDefinitions()
		w.checkMessages()
	}
	return result
}

func (w *world) secretFile() string { return filepath.Join(w.root, "secret") }

func (w *world) fail(format string, args ...any) { panic(violation(fmt.Sprintf(format, args...))) }

func (w *world) must(err error) {
	if err != nil {
		w.fail("the test can't go on: %v", err)
	}
}

// protected tells whether the assumptions of M2 to M5 have held so far.
func (w *world) protected() bool { return w.result.Exempt == "" }

func (w *world) exempt(why string) {
	if w.protected() {
		w.log.say("only M1 applies from here on: " + why)
		w.result.Exempt = why
	}
}

func (w *world) machine(number int) *machine {
	if w.machines[number] == nil {
		w.machines[number] = &machine{number: number}
	}
	return w.machines[number]
}

func (w *world) named(numbers []int) (machines []*machine) {
	for _, number := range numbers {
		machines = append(machines, w.machine(number))
	}
	return machines
}

// where returns those of the machines that have ever started for which a condition holds, in order.
func (w *world) where(holds func(*machine) bool) []*machine {
	all := w.named(slices.Sorted(maps.Keys(w.machines)))
	return slices.DeleteFunc(all, func(m *machine) bool { return m.process == nil || !holds(m) })
}

func numbersOf(machines []*machine) (numbers []int) {
	for _, m := range machines {
		numbers = append(numbers, m.number)
	}
	return numbers
}

// pass lets time pass in wait. Only steps change who runs and who is connected, so looking before
// and after shows the rules everything.
func (w *world) pass(wait func()) {
	w.observe()
	wait()
	w.observe()
}

func (w *world) sleep(d time.Duration) { w.pass(func() { time.Sleep(d) }) }

func (w *world) observe() {
	w.watchFounders()
	w.watchWitnesses()
}

// pollEvery is the pause between two looks at a condition.
const pollEvery = 500 * time.Millisecond

// eventually calls obstacle until it returns "", and returns its last answer.
func (w *world) eventually(timeout time.Duration, obstacle func() string) string {
	for end := time.Now().Add(timeout); ; w.sleep(pollEvery) {
		if why := obstacle(); why == "" || time.Now().After(end) {
			return why
		}
	}
}
