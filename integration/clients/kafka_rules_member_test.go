package clients

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// The programs in kafka-member-java and kafka-member-librdkafka are one consumer each, with the client's settings in
// SETTINGS. They obey each line of their input between two polls, and then print "done":
//
//	subscribe TOPIC…
//	stall                           polls no more, as in a long batch, until the next command
//	resume
//	rejoin                          only Java can
//	commit TOPIC PARTITION OFFSET
//	close
//
// Each line of their output begins with the Unix time in microseconds. A PARTITION is written as orders/2.
//
//	started PID
//	assigned PARTITION…, revoked PARTITION…, lost PARTITION…
//	record PARTITION OFFSET
//	error TEXT                      the program goes on polling, unless the client forbids that

var (
	scriptedJava = language{
		name: "kafka-member-java", build: mavenBuild,
		command: slices.Insert(slices.Clone(java), 1, "-XX:+UseSerialGC", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"),
	}
	scriptedLibrdkafka = language{name: "kafka-member-librdkafka", build: pipInstall, command: python}
)

// A scriptedKind is a client with an assignor.
type scriptedKind struct {
	java     bool
	assignor string // its name in JoinGroup
}

var (
	scriptedJavaEager             = scriptedKind{java: true, assignor: "range"}
	scriptedJavaCooperative       = scriptedKind{java: true, assignor: "cooperative-sticky"}
	scriptedLibrdkafkaEager       = scriptedKind{assignor: "range"}
	scriptedLibrdkafkaCooperative = scriptedKind{assignor: "cooperative-sticky"}

	scriptedAll = []scriptedKind{scriptedJavaEager, scriptedJavaCooperative, scriptedLibrdkafkaEager, scriptedLibrdkafkaCooperative}
	// scriptedBoth has each client with one way of rebalancing, for rules that don't depend on it.
	scriptedBoth = []scriptedKind{scriptedJavaEager, scriptedLibrdkafkaCooperative}
)

func (k scriptedKind) String() string {
	if k.java {
		return "java-" + k.assignor
	}
	return "librdkafka-" + k.assignor
}

func (k scriptedKind) isCooperative() bool { return k.assignor == "cooperative-sticky" }

func (k scriptedKind) with(assignor string) scriptedKind {
	return scriptedKind{java: k.java, assignor: assignor}
}

func (k scriptedKind) strategy() string {
	if !k.java {
		return k.assignor
	}
	const kafka = "org.apache.kafka.clients.consumer."
	return map[string]string{
		"range": kafka + "RangeAssignor", "roundrobin": kafka + "RoundRobinAssignor", "sticky": kafka + "StickyAssignor",
		"cooperative-sticky": kafka + "CooperativeStickyAssignor", "own": "Program$OwnAssignor",
	}[k.assignor]
}

// login returns the settings for a user whose password is its name.
func (k scriptedKind) login(user string) []string {
	settings := []string{"security.protocol=SASL_PLAINTEXT", "sasl.mechanism=PLAIN"}
	if k.java { // tabs, because blanks separate the settings
		return append(settings, fmt.Sprintf("sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule\trequired\tusername=%q\tpassword=%[1]q;", user))
	}
	return append(settings, "sasl.username="+user, "sasl.password="+user)
}

// A scriptedMember is one of the programs, or a stream consumer in the test's process.
type scriptedMember struct {
	group   *ruleGroup
	id      string // its client id
	process *process
	pid     int
	ended   chan struct{} // closed after the program's last line
	leave   func()
}

// A scriptedEvent is a line of a member. The test adds "gone" when it makes a member unable to give up its partitions.
type scriptedEvent struct {
	at     time.Time
	member *scriptedMember
	verb   string
	args   []string
}

// prepare starts a program, which does not subscribe yet. Later settings replace earlier ones.
func (g *ruleGroup) prepare(kind scriptedKind, settings ...string) *scriptedMember {
	g.t.Helper()
	m := g.newMember()
	settings = append([]string{
		"bootstrap.servers=" + strings.Join(g.addrs, ","), "group.id=" + g.name, "client.id=" + m.id, "auto.offset.reset=earliest",
		"partition.assignment.strategy=" + kind.strategy(), "heartbeat.interval.ms=500", "auto.commit.interval.ms=500",
	}, settings...)
	m.process = g.programs[kind.java].start(g.t, m.id, "SETTINGS="+strings.Join(settings, " "))
	m.leave = func() { m.do("close") }
	m.ended = make(chan struct{})
	go func() {
		defer close(m.ended)
		defer m.note("ended")
		for line := range m.process.lines {
			words := strings.Fields(line)
			micros, _ := strconv.ParseInt(words[0], 10, 64)
			g.add(scriptedEvent{at: time.UnixMicro(micros), member: m, verb: words[1], args: words[2:]})
		}
	}()
	rig.Within(g.t, m.id+" starts", hangs, func() bool { return len(m.events("started", "ended")) > 0 })
	g.want(len(m.events("ended")) == 0, "%s has ended", m.id)
	m.pid, _ = strconv.Atoi(m.events("started")[0].args[0])
	return m
}

// join starts a program that subscribes to all topics of the test.
func (g *ruleGroup) join(kind scriptedKind, settings ...string) *scriptedMember {
	g.t.Helper()
	m := g.prepare(kind, settings...)
	m.subscribe(g.topics...)
	return m
}

// joinOnStreamPort starts a member with Millrace's Go client.
func (g *ruleGroup) joinOnStreamPort(topic string) *scriptedMember {
	m := g.newMember()
	c, err := client.Open(g.t.Context(), client.Config{Addrs: g.Addrs(), Name: m.id}, client.Options{Log: slog.New(slog.DiscardHandler)})
	harness.Must(g.t, err)
	name := func(stream string) string { return topic + "/" + strings.TrimPrefix(stream, topic+"-") }
	options := client.BatchOptions{Rebalanced: func(stream string, assigned bool) {
		m.note(map[bool]string{true: "assigned", false: "revoked"}[assigned], name(stream))
	}}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		defer c.Close()
		err := c.ConsumeBatch(ctx, topic, g.name, options, func(_ context.Context, batch []client.Message) error {
			for _, message := range batch {
				m.note("record", name(message.Stream), fmt.Sprint(message.Offset))
			}
			return nil
		})
		if err != nil {
			g.t.Errorf("%s: %v", m.id, err)
		}
	})
	m.leave = func() { cancel(); running.Wait() }
	g.t.Cleanup(m.leave)
	return m
}

func (g *ruleGroup) newMember() *scriptedMember {
	m := &scriptedMember{group: g, id: fmt.Sprintf("%s-%c", g.name, 'a'+len(g.members))}
	g.members = append(g.members, m)
	return m
}

func (m *scriptedMember) note(verb string, args ...string) {
	m.group.add(scriptedEvent{at: time.Now(), member: m, verb: verb, args: args})
}

// do returns once the program has obeyed a command.
func (m *scriptedMember) do(words ...string) {
	m.group.t.Helper()
	done := len(m.events("done"))
	m.note("told", words...)
	_, err := fmt.Fprintln(m.process.input, strings.Join(words, " "))
	harness.Must(m.group.t, err)
	m.group.await(m.id+" obeys "+words[0], func() bool { return len(m.events("done")) > done })
}

func (m *scriptedMember) subscribe(topics ...string) {
	m.group.t.Helper()
	m.do(append([]string{"subscribe"}, topics...)...)
}

func (m *scriptedMember) signal(s syscall.Signal) { harness.Must(m.group.t, syscall.Kill(m.pid, s)) }

func (m *scriptedMember) kill() {
	m.signal(syscall.SIGKILL)
	<-m.ended
	m.note("gone")
}

func (m *scriptedMember) events(verbs ...string) []scriptedEvent {
	return m.group.eventsThat(func(e scriptedEvent) bool { return e.member == m && slices.Contains(verbs, e.verb) })
}

// holds returns the sorted partitions that the member believes to have.
func (m *scriptedMember) holds() (partitions []string) {
	for _, e := range m.events("assigned", "revoked", "lost", "gone") {
		partitions = slices.DeleteFunc(partitions, func(p string) bool { return e.verb == "gone" || slices.Contains(e.args, p) })
		if e.verb == "assigned" {
			partitions = append(partitions, e.args...)
		}
	}
	slices.Sort(partitions)
	return partitions
}

// gaveUp returns the sorted partitions that the member has given up or lost since a time.
func (m *scriptedMember) gaveUp(since time.Time) (partitions []string) {
	for _, e := range m.events("revoked", "lost") {
		if e.at.After(since) {
			partitions = append(partitions, e.args...)
		}
	}
	slices.Sort(partitions)
	return partitions
}

// calls returns the member's calls of a kind that were answered after a time. With codes, it returns only those answers.
func (m *scriptedMember) calls(key kmsg.Key, since time.Time, codes ...int16) []ruleCall {
	return m.group.callsThat(func(c ruleCall) bool {
		wanted := len(codes) == 0 || slices.Contains(codes, c.code)
		return c.client == m.id && c.key == key && c.answered.After(since) && wanted
	})
}

// awaitAnswer returns the first such call.
func (m *scriptedMember) awaitAnswer(key kmsg.Key, since time.Time, codes ...int16) ruleCall {
	m.group.t.Helper()
	m.group.await(fmt.Sprintf("%s gets %v for %s", m.id, codes, key.Name()), func() bool { return len(m.calls(key, since, codes...)) > 0 })
	return m.calls(key, since, codes...)[0]
}

// wasTold reports whether a heartbeat or a commit has got a code. Either can be the first to bring the news.
func (m *scriptedMember) wasTold(code int16, since time.Time) bool {
	return len(m.calls(kmsg.Heartbeat, since, code))+len(m.calls(kmsg.OffsetCommit, since, code)) > 0
}

// awaitError waits until the application sees an error with one of the texts.
func (m *scriptedMember) awaitError(texts ...string) {
	m.group.t.Helper()
	rig.Within(m.group.t, fmt.Sprintf("%s reports one of %q", m.id, texts), ruleWithin, func() bool {
		return slices.ContainsFunc(m.events("error"), func(e scriptedEvent) bool {
			return slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(strings.Join(e.args, " "), text) })
		})
	})
}
