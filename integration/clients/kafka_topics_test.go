package clients

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// A topicsRun has two topics with the same partitions, so that a client that confuses them gets wrong records.
const (
	secondTopic     = "refunds"
	topicPartitions = 3
)

var bothTopics = []string{countedTopic, secondTopic}

// A topicsRun runs counting applications in both roles on two topics. Every record has a number of its own.
type topicsRun struct {
	t          *testing.T
	addrs      []string
	partitions int // of each topic
	producers  []*topicsProducer
	groups     []*countingGroup

	mu       sync.Mutex        // guards the fields below, and those of the producers
	senders  []*topicsProducer // by number
	stored   []countedRecord   // in the order of their acknowledgements
	failures map[int]string    // the reasons, by number
}

// A topicsProducer is a process in the role produce. Nothing restarts it.
type topicsProducer struct {
	program countingProgram
	process *process
	ended   bool
	// mayEnd is set if the reference says that the library gives up.
	mayEnd bool
}

const idempotent = "enable.idempotence=true"

// isIdempotent tells whether the program's producer is.
func (p countingProgram) isIdempotent() bool {
	return p.idempotentByDefault || strings.Contains(p.settings, idempotent)
}

// newTopicsRun creates the topics and the user through a node. The applications will connect to addrs.
func newTopicsRun(t *testing.T, n *harness.Node, addrs ...string) *topicsRun {
	createBothTopics(t, n, topicPartitions)
	return newTopicsRunAt(t, addrs, topicPartitions)
}

// newTopicsRunAt needs a cluster that has the topics and the user.
func newTopicsRunAt(t *testing.T, addrs []string, partitions int) *topicsRun {
	return &topicsRun{t: t, addrs: addrs, partitions: partitions, failures: map[int]string{}}
}

// createBothTopics also adds countingUser, who may read and write them.
func createBothTopics(t *testing.T, n *harness.Node, partitions int) {
	operator := rig.Site{T: t, Node: n}
	operator.StartCommand(t, strings.NewReader(countingPassword+"\n"), "user", "add", countingUser).Finish().Want(0)
	pattern := "^(" + strings.Join(bothTopics, "|") + `)(-\d+)?$`
	operator.Run("permission set "+countingUser, "--read", pattern, "--write", pattern, "--groups", ".*")
	for _, topic := range bothTopics {
		operator.Run(fmt.Sprint("super create ", topic, " --timeout 1m --partitions ", partitions))
	}
}

// topicStreams returns the streams of all partitions that newTopicsRun creates.
func topicStreams() (streams []string) {
	for _, topic := range bothTopics {
		for partition := range topicPartitions {
			streams = append(streams, fmt.Sprint(topic, "-", partition))
		}
	}
	return streams
}

func (r *topicsRun) startProducer(p countingProgram) *topicsProducer {
	producer := &topicsProducer{program: p}
	producer.process = program{language: p.language, dir: p.dir, env: p.environment(r.addrs)}.start(r.t, "the producer "+p.String(), "ROLE=produce")
	r.producers = append(r.producers, producer)
	go func() {
		for line := range producer.process.lines {
			r.noteAnswer(line)
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		producer.ended = true
	}()
	return producer
}

func (r *topicsRun) noteAnswer(line string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var number int
	if record, ok := parseCountedRecord(line); ok {
		r.stored = append(r.stored, record)
	} else if _, err := fmt.Sscanf(line, "failed %d", &number); err == nil {
		r.failures[number] = strings.TrimPrefix(line, fmt.Sprint("failed ", number, " "))
	}
}

// startGroup starts a group with one member.
func (r *topicsRun) startGroup(p countingProgram, topics ...string) *countingGroup {
	return r.startGroupNamed(fmt.Sprint(p.name, "-", len(r.groups)), p, topics...)
}

func (r *topicsRun) startGroupNamed(name string, p countingProgram, topics ...string) *countingGroup {
	g := newCountingGroup(r.t, p, name, r.addrs, topics...)
	g.mayBeStoredTwice = func(number int) bool { return !r.senderOf(number).program.isIdempotent() }
	g.startInstance()
	r.groups = append(r.groups, g)
	return g
}

func (r *topicsRun) senderOf(number int) *topicsProducer {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.senders[number]
}

// send tells each producer to send some records to each topic.
func (r *topicsRun) send(count int) {
	for _, p := range r.producers {
		for _, topic := range slices.Repeat(bothTopics, count) {
			r.mu.Lock()
			number := len(r.senders)
			r.senders = append(r.senders, p)
			r.mu.Unlock()
			_, _ = fmt.Fprintln(p.process.input, topic, number) // the waits report a producer that has ended
		}
	}
}

// flow keeps the producers sending until halt is called.
func (r *topicsRun) flow() (halt func()) {
	halted := make(chan struct{})
	var sending sync.WaitGroup
	sending.Go(func() {
		for ticks := time.Tick(countedInterval); ; {
			select {
			case <-ticks:
				r.send(topicPartitions)
			case <-halted:
				return
			}
		}
	})
	halt = sync.OnceFunc(func() { close(halted); sending.Wait() })
	r.t.Cleanup(halt)
	return halt
}

// sent returns how many records the producers were told to send, which is the next one's number.
func (r *topicsRun) sent() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.senders)
}

// acknowledged returns the acknowledged records from a number on.
func (r *topicsRun) acknowledged(first int) []countedRecord {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(r.stored), func(record countedRecord) bool { return record.number < first })
}

// A producerCount says what has become of a producer's records.
type producerCount struct {
	sent, acknowledged, failed int
	partitions                 int    // that have an acknowledged record
	reason                     string // of the first failure
	ended                      bool
}

func (c producerCount) String() string {
	text := fmt.Sprintf("%d sent, %d acknowledged on %d partitions, %d failed", c.sent, c.acknowledged, c.partitions, c.failed)
	if c.failed > 0 {
		text += " (" + c.reason + ")"
	}
	if c.ended {
		text += ", and it has ended"
	}
	return text
}

// count covers the records from a number on.
func (r *topicsRun) count(p *topicsProducer, first int) producerCount {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := producerCount{ended: p.ended}
	for number := len(r.senders) - 1; number >= first; number-- {
		if r.senders[number] != p {
			continue
		}
		c.sent++
		if reason, failed := r.failures[number]; failed {
			c.failed++
			c.reason = reason
		}
	}
	reached := map[string]bool{}
	for _, record := range r.stored {
		if record.number >= first && r.senders[record.number] == p {
			c.acknowledged++
			reached[record.topicPartition()] = true
		}
	}
	c.partitions = len(reached)
	return c
}

// awaitProducers waits until each producer has ended, or its count from a number on is as wanted.
func (r *topicsRun) awaitProducers(what string, first int, wanted func(producerCount) bool) {
	r.t.Helper()
	rig.Retry(r.t, countedWithin, func() (err error) {
		for _, p := range r.producers {
			if c := r.count(p, first); !c.ended && !wanted(c) {
				err = errors.Join(err, fmt.Errorf("K5: %s does not %s: %v", p.program, what, c))
			}
		}
		return err
	})
}

// awaitRound waits until each producer has stored a new record in every partition. The producers must flow.
func (r *topicsRun) awaitRound() {
	r.t.Helper()
	r.awaitProducers("reach every partition", r.sent(), func(c producerCount) bool { return c.partitions == len(bothTopics)*r.partitions })
}

// awaitAnswers waits until the producers have no record in flight.
func (r *topicsRun) awaitAnswers() {
	r.t.Helper()
	r.awaitProducers("finish its records", 0, func(c producerCount) bool { return c.acknowledged+c.failed == c.sent })
}

// wantProducersRunning fails if a producer has ended without mayEnd.
func (r *topicsRun) wantProducersRunning() {
	r.t.Helper()
	var ended []string
	for _, p := range r.producers {
		if c := r.count(p, 0); c.ended && !p.mayEnd {
			ended = append(ended, fmt.Sprintf("%s: %v", p.program, c))
		}
	}
	if ended != nil {
		r.t.Fatalf("K5: %d of %d producers have ended:\n%s", len(ended), len(r.producers), strings.Join(ended, "\n"))
	}
}

// awaitHandled waits until the groups have handled all records that are acknowledged so far.
func (r *topicsRun) awaitHandled() {
	r.t.Helper()
	awaitHandled(r.t, r.groups, r.acknowledged(0))
}

// awaitReading waits until each group has handled a record of each of its partitions. A group may start at
// `latest`, so only the records that are sent from then on count. The producers must flow.
func (r *topicsRun) awaitReading() {
	r.t.Helper()
	for _, g := range r.groups {
		rig.Retry(r.t, hangs, func() error {
			r.wantProducersRunning()
			if got, want := g.handledPartitions(), len(g.topics)*r.partitions; len(got) != want {
				return fmt.Errorf("K5: %s reads only %v of %d partitions:\n%s", g.program, got, want, countingLogTail(g.instances[0].log))
			}
			return nil
		})
	}
	for _, g := range r.groups {
		g.expectFrom(r.sent())
	}
}

// awaitCommits waits until each group has an offset in each of its partitions.
func (r *topicsRun) awaitCommits() {
	r.t.Helper()
	client := dialAsKafkaGuest(r.t, r.addrs)
	defer client.Close()
	for _, g := range r.groups {
		rig.Retry(r.t, hangs, func() error {
			offsets, err := kafkaCommits(r.t.Context(), client, g.name)
			if want := len(g.topics) * r.partitions; err == nil && len(offsets) != want {
				return fmt.Errorf("K4: %s has committed on %d of %d partitions", g.program, len(offsets), want)
			}
			return err
		})
	}
}
