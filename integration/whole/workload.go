package whole

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/client"
)

// The application runs during all steps of both kinds of script. These steps concern it:
//
//	traffic STREAMS PERIOD [PART…]  starts a named publisher and a consumer on each of so many streams
//	leader kill|stop|drain [STREAM] does that to the leader of s0 or of that stream, in a cluster
//	revoke read|write|both          takes that permission from the Java clients of j0, which start with the first such step
//	grant                           gives it back; both steps need a settled cluster
//	grow in|out [COUNT]             adds one partition, or so many, to that super stream
//	bind                            adds one to "in" with exchange bind, if the cluster has settled
//	prefix                          stops the relay, and starts it with a new prefix
//	rewind                          stops the relay, and moves its group to the first message
//	check                           lets the application catch up, and checks its rules; the cluster must be healthy
//	pause                           is check, but the publishers stay away until the next check
//
// The parts are:
//
//	restarts=DURATION  each process is stopped or killed after about that time, and starts again
//	seed=NUMBER        for those times, and for the bursts
//	limit=BYTES        those streams have a size limit, which must exceed a segment
//	offsets            two more consumers of s0 store after each message, and resume from the broker's offset
//	group              a group of three reads the super stream "in"
//	relay=KEYS         two workers relay "in" to "out"; KEYS is equal, other or quiet (see relay.keyOf)

const (
	consumerName = "billing"
	inputName    = "in"
	outputName   = "out"
	// firstPartitions is the size of both super streams before they grow.
	firstPartitions = 2
)

// workload is that application. Only the operator's goroutine uses it; its parts have their own locks.
type workload struct {
	*platform
	flows     []*flow
	input     *flow // that of the super stream, or nil
	groups    []*group
	bookmarks []*bookmark
	relay     *relay   // or nil
	java      *javaApp // or nil
	parked    []parkedOffset
	calms     int // so far
	copies    int // of formerName's offsets, so far
	// bound has the partitions that a binding may have added.
	bound []string
	// startMissed means that a binding has failed, or has said that the consumers get no start.
	startMissed bool
	// watched has the partitions that were added while watcherName was connected.
	watched   []string
	paused    bool
	recovered bool // a disaster may have taken absentName back to the first message

	publishers, members, resumers, workers services
}

func (w *world) startTraffic(words []string) {
	parts := map[string]string{"seed": "0", "limit": "0", "restarts": "0s"}
	for _, word := range words[2:] {
		key, value, _ := strings.Cut(word, "=")
		if !slices.Contains([]string{"restarts", "seed", "limit", "offsets", "group", "relay"}, key) {
			w.fail("the script has an unknown part: %s", word)
		}
		parts[key] = value
	}
	has := func(part string) bool {
		_, found := parts[part]
		return found
	}
	l := &workload{platform: newPlatform(w, uint64(w.number(parts["seed"])))}
	period := w.duration(words[1])
	lifetime := w.duration(parts["restarts"])
	for i := range w.number(words[0]) {
		f := &flow{name: fmt.Sprint("s", i), period: period, limit: w.number(parts["limit"])}
		l.addFlow(f, lifetime)
		l.addGroup(f, 1, 2*lifetime)
	}
	if has("offsets") {
		l.addResumer("eager", lifetime/2, lifetime/4)
		l.addResumer("nightly", lifetime/4, 2*lifetime)
	}
	if has("group") || has("relay") {
		l.input = &flow{name: inputName, period: period, super: true}
		l.addFlow(l.input, 3*lifetime)
	}
	if has("group") {
		l.addGroup(l.input, 3, lifetime)
	}
	if has("relay") {
		l.relay = &relay{progress: progress{name: relayGroup, flow: l.input}, keys: parts["relay"]}
		for range 2 {
			l.workers = append(l.workers, l.newService("relay", l.input, 3*lifetime, l.relay.work))
		}
	}
	for _, f := range l.flows {
		go l.declare(f, firstPartitions, f.super && has("relay"))
	}
	l.all().start()
	w.workload = l
}

func (l *workload) all() services {
	return slices.Concat(l.publishers, l.members, l.resumers, l.workers)
}

func (l *workload) addFlow(f *flow, lifetime time.Duration) {
	f.declared = make(chan struct{})
	l.flows = append(l.flows, f)
	s := l.newService("publisher", f, lifetime, f.publish)
	s.downtime = time.Second
	l.publishers = append(l.publishers, s)
}

func (l *workload) addGroup(f *flow, members int, lifetime time.Duration) {
	g := &group{progress: progress{name: consumerName, flow: f}, size: members}
	l.groups = append(l.groups, g)
	for range members {
		l.members = append(l.members, l.newService("member", f, lifetime, g.consume))
	}
}

func (l *workload) addResumer(name string, lifetime, downtime time.Duration) {
	b := &bookmark{progress: progress{name: name, flow: l.flows[0]}, stores: []uint64{0}}
	l.bookmarks = append(l.bookmarks, b)
	s := l.newService("consumer", b.flow, lifetime, b.consume)
	s.downtime = downtime
	l.resumers = append(l.resumers, s)
}

// declare waits for a cluster, however long that takes, and creates a flow's streams.
func (p *platform) declare(f *flow, partitions int, withOutput bool) {
	ctx := context.Background()
	create := func() error {
		c, err := client.Open(ctx, p.config(ctx, 0), client.Options{})
		if err != nil {
			return err
		}
		defer c.Close()
		if !f.super {
			return c.DeclareStream(ctx, f.name, f.arguments())
		}
		if err := c.DeclareSuperStream(ctx, f.name, partitions, f.arguments()); err != nil || !withOutput {
			return err
		}
		return c.DeclareSuperStream(ctx, outputName, firstPartitions, f.arguments())
	}
	for create() != nil {
		time.Sleep(pollEvery)
	}
	close(f.declared)
}

// doForWorkload carries out a step if it is one of the application's.
func (w *world) doForWorkload(s step) (done bool) {
	switch s.verb {
	case "leader":
		if len(s.words) == 1 {
			w.hitLeader(s.words[0])
		} else if leader, _ := w.streamLeader(s.words[1]); leader != nil {
			w.perform(parseStep(s.words[0] + " " + leader.name()))
		}
	case "revoke":
		w.revoke(s.words[0])
	case "grant":
		w.grant()
	case "isolate":
		w.isolate(w.number(s.words[0]), w.duration(s.words[1]))
	case "grow":
		count := 1
		if len(s.words) > 1 {
			count = w.number(s.words[1])
		}
		w.grow(s.words[0], count)
	case "bind":
		w.bind()
	case "prefix":
		w.changePrefix()
	case "rewind":
		w.rewindRelay()
	case "check":
		w.checkWorkload()
		w.workload.resume()
	case "pause":
		w.checkWorkload()
	default:
		return false
	}
	return true
}

func (l *workload) resume() {
	l.paused = false
	l.held.Store(false)
	l.all().start()
}
