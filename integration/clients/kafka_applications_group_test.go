package clients

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/harness"
)

// supervisorDelay is how long the supervisor waits before it restarts an application.
const supervisorDelay = 10 * time.Second

// A countingProgram is a countingClient after the build.
type countingProgram struct {
	countingClient
	dir string
	// settings differ from the library's defaults.
	settings string
	login    string // if it is not countingUser
}

func (c countingClient) install(t *testing.T) countingProgram {
	return countingProgram{countingClient: c, dir: buildAs(t, c.name, cmp.Or(c.folder, c.name), c.build)}
}

func (p countingProgram) with(settings string) countingProgram {
	p.settings = settings
	return p
}

func (p countingProgram) String() string { return strings.TrimSpace(p.name + " " + p.settings) }

// environment returns the variables that both roles get.
func (p countingProgram) environment(addrs []string) []string {
	return []string{"BROKERS=" + strings.Join(addrs, ","), "LOGIN=" + cmp.Or(p.login, countingUser), "PASSWORD=" + countingPassword, "SETTINGS=" + p.settings}
}

// A countingGroup supervises the instances of one application, and notes what they handle.
type countingGroup struct {
	t         *testing.T
	program   countingProgram
	name      string
	addrs     []string
	topics    []string
	instances []*countingInstance // those that the test has not stopped
	started   int
	// mayBeStoredTwice tells the numbers whose producer is not idempotent.
	mayBeStoredTwice func(number int) bool

	mu      sync.Mutex // guards the fields below, and countingInstance.worked
	phase   string
	from    int                   // the first number that the group must handle
	handled map[int]countedRecord // by number, as it first arrived
	repeats int                   // in this phase
	stops   int                   // in this phase
}

// A countingInstance is a process, and its successors after each stop.
type countingInstance struct {
	group     *countingGroup
	program   countingProgram
	name      string
	log       *os.File
	terminate func()
	signal    syscall.Signal // what terminate sends
	ended     chan struct{}
	process   atomic.Pointer[os.Process] // the latest
	worked    time.Time                  // when it last handled a record
}

func newCountingGroup(t *testing.T, p countingProgram, name string, addrs []string, topics ...string) *countingGroup {
	return &countingGroup{t: t, program: p, name: name, addrs: addrs, topics: topics, phase: "start", handled: map[int]countedRecord{},
		mayBeStoredTwice: func(int) bool { return false }}
}

func createCountingLog(t *testing.T, name string) *os.File {
	log, err := os.OpenFile(filepath.Join(t.ArtifactDir(), name+".log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	harness.Must(t, err)
	t.Cleanup(func() { _ = log.Close() })
	return log
}

// countingLogTail returns the end of a log, which has the reason for a stop.
func countingLogTail(log *os.File) string {
	const bytesMax = 3000
	text, err := os.ReadFile(log.Name())
	if err != nil {
		return err.Error()
	}
	return string(text[max(len(text)-bytesMax, 0):])
}

func (g *countingGroup) startInstance() { g.startInstanceWith(g.program.settings) }

// startInstanceWith starts an instance that has settings of its own.
func (g *countingGroup) startInstanceWith(settings string) *countingInstance {
	g.started++
	name := fmt.Sprint(g.program.name, ".", g.started)
	wanted, terminate := context.WithCancel(g.t.Context())
	i := &countingInstance{group: g, program: g.program.with(settings), name: name, log: createCountingLog(g.t, name),
		terminate: terminate, signal: syscall.SIGTERM, ended: make(chan struct{})}
	g.instances = append(g.instances, i)
	go i.supervise(wanted)
	g.t.Cleanup(func() { <-i.ended })
	return i
}

// kill ends the instance with SIGKILL, and nothing restarts it.
func (i *countingInstance) kill() {
	i.signal = syscall.SIGKILL
	stopCountingInstances(i.group.t, []*countingInstance{i})
}

// lastLogged returns the submatch of a pattern's last match in the instance's log, as a number, or -1.
func (i *countingInstance) lastLogged(pattern *regexp.Regexp) int {
	text, err := os.ReadFile(i.log.Name())
	harness.Must(i.group.t, err)
	matches := pattern.FindAllSubmatch(text, -1)
	if matches == nil {
		return -1
	}
	number, err := strconv.Atoi(string(matches[len(matches)-1][1]))
	harness.Must(i.group.t, err)
	return number
}

// stopCountingInstances sends SIGTERM to all instances at once, and waits for their end.
func stopCountingInstances(t *testing.T, instances []*countingInstance) {
	t.Helper()
	for _, i := range instances {
		i.terminate()
	}
	for _, i := range slices.Clone(instances) { // they may be a group's own list, which this loop shortens
		select {
		case <-i.ended:
		case <-time.After(hangs):
			t.Fatalf("%s still runs %v after SIGTERM:\n%s", i.name, hangs, countingLogTail(i.log))
		}
		i.group.instances = slices.DeleteFunc(i.group.instances, func(other *countingInstance) bool { return other == i })
	}
}

func (i *countingInstance) supervise(wanted context.Context) {
	defer close(i.ended)
	for wanted.Err() == nil {
		err := i.runProcess(wanted)
		if wanted.Err() != nil {
			return
		}
		i.noteStop(err)
		select {
		case <-time.After(supervisorDelay):
		case <-wanted.Done():
		}
	}
}

// runProcess returns when the process has ended. It gets SIGTERM once it is not wanted, and SIGKILL when the test ends.
func (i *countingInstance) runProcess(wanted context.Context) error {
	g := i.group
	command := exec.CommandContext(g.t.Context(), g.program.command[0], g.program.command[1:]...)
	command.Dir = g.program.dir
	command.Env = slices.Concat(os.Environ(), i.program.environment(g.addrs), []string{"ROLE=consume", "TOPICS=" + strings.Join(g.topics, ","), "GROUP=" + g.name})
	command.Stderr = i.log
	output, err := command.StdoutPipe()
	if err != nil {
		return err
	}
	if err := command.Start(); err != nil {
		return err
	}
	i.process.Store(command.Process)
	defer context.AfterFunc(wanted, func() { _ = command.Process.Signal(i.signal) })() // it may have ended already
	for lines := bufio.NewScanner(output); lines.Scan(); {
		record, ok := parseCountedRecord(lines.Text())
		if !ok {
			fmt.Fprintln(i.log, lines.Text()) // Spring and KafkaJS log to standard output
			continue
		}
		i.noteRecord(record)
	}
	return command.Wait()
}

func (i *countingInstance) noteRecord(record countedRecord) {
	g := i.group
	g.mu.Lock()
	defer g.mu.Unlock()
	i.worked = record.at
	first, repeated := g.handled[record.number]
	switch {
	case !repeated:
		g.handled[record.number] = record
	case first.sameOffset(record), g.mayBeStoredTwice(record.number):
		g.repeats++
	default:
		g.t.Errorf("K1: %s got %v, and then %v", g.program.name, first, record)
	}
}

func (i *countingInstance) noteStop(err error) {
	g := i.group
	g.mu.Lock()
	defer g.mu.Unlock()
	g.stops++
	if !slices.Contains(g.program.stopsAt, g.phase) {
		g.t.Errorf("%s stopped in the phase %q with %v:\n%s", i.name, g.phase, err, countingLogTail(i.log))
	}
	fmt.Fprintf(i.log, "=== stopped at %s in the phase %q with %v\n", time.Now().Format(time.TimeOnly), g.phase, err)
}

func (g *countingGroup) beginPhase(name string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.phase = name
	g.repeats = 0
	g.stops = 0
}

// expectFrom demands every record from a number on, even if the group has handled it before.
func (g *countingGroup) expectFrom(number int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.from = number
	clear(g.handled)
}

func (g *countingGroup) hasHandled(records []countedRecord) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	var missing []countedRecord
	partitions := map[string]bool{}
	for _, want := range records {
		switch got, ok := g.handled[want.number]; {
		case want.number < g.from:
		case !ok:
			missing = append(missing, want)
			partitions[want.topicPartition()] = true
		case got.topic == want.topic && g.mayBeStoredTwice(want.number):
		case got.topic == want.topic && want.offset < 0: // a resent record may be acknowledged without an offset
		case !got.sameOffset(want):
			g.t.Fatalf("K2: %s got %v, but the producer stored %v", g.program.name, got, want)
		}
	}
	if missing != nil {
		return fmt.Errorf("%s lacks %d records of the partitions %v, first %v", g.program.name, len(missing), slices.Sorted(maps.Keys(partitions)), missing[0])
	}
	return nil
}

// handledPartitions returns the sorted partitions of which the group has handled a record.
func (g *countingGroup) handledPartitions() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	partitions := map[string]bool{}
	for _, record := range g.handled {
		partitions[record.topicPartition()] = true
	}
	return slices.Sorted(maps.Keys(partitions))
}

// deliveries counts the records since expectFrom, and the repeats of this phase.
func (g *countingGroup) deliveries() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.handled) + g.repeats
}

func (g *countingGroup) allWorkSince(since time.Time) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, i := range g.instances {
		if i.worked.Before(since) {
			return fmt.Errorf("K5: %s gets no records:\n%s", i.name, countingLogTail(i.log))
		}
	}
	return nil
}

// summary describes a phase by its records. A pause is the time from a record's acknowledgement until the group handles it.
func (g *countingGroup) summary(records []countedRecord) string {
	g.mu.Lock()
	defer g.mu.Unlock()
	var pause time.Duration
	count := 0
	for _, stored := range records {
		if got, ok := g.handled[stored.number]; ok {
			count++
			pause = max(pause, got.at.Sub(stored.at))
		}
	}
	return fmt.Sprintf("%d records, %d repeats, longest pause %.1f s, %d stops", count, g.repeats, pause.Seconds(), g.stops)
}

func (g *countingGroup) phaseRepeats() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.repeats
}
