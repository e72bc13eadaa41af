package whole

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/client"
)

// This file runs a relay, and checks W2 and W3.

const (
	relayGroup = "invoicing"
	// prefixStep separates the two parts of a result's number: its prefix times this, plus its input's number.
	prefixStep = 1_000_000
)

type relay struct {
	progress
	keys     string
	prefix   atomic.Int64 // 0 is none
	accepts  atomic.Bool  // RelayOptions.AcceptEarlierLoss
	prefixes sync.Map     // the prefix of the last call, for each input's number
	failed   sync.Map     // the inputs at which the function has failed

	// These are what the relay has said since the last check.
	stopped                  atomic.Pointer[error]
	namedEarlier, namedDrops atomic.Bool
	namedLosses              sync.Map // has each lostRange as a key

	// Only the operator's goroutine uses these.
	lossy   bool         // a disaster may have taken results since the last check
	rewound bool         // the group's offsets may have gone back since then
	excused map[int]bool // the inputs whose results the relay has given up aloud
}

// lostRange is a range of inputs, as a stop or a log line of the relay names it.
type lostRange struct {
	partition   string
	first, last uint64
}

// These match the error of a relay that stops at a loss, and the warning of one that accepts it.
var (
	lossInError = regexp.MustCompile(`earlier prefix for offsets (?P<first>\d+) to (?P<last>\d+) of "(?P<partition>[^"]+)"`)
	lossInLog   = regexp.MustCompile(`without some results.* stream=(?P<partition>\S+) .* first=(?P<first>\d+) last=(?P<last>\d+)`)
)

func (r *relay) noteLoss(pattern *regexp.Regexp, text string) {
	if match := pattern.FindStringSubmatchIndex(text); match != nil {
		var lost lostRange
		fields := pattern.ExpandString(nil, "$partition $first $last", text, match)
		_, _ = fmt.Sscan(string(fields), &lost.partition, &lost.first, &lost.last) // the pattern has checked them
		r.namedLosses.Store(lost, true)
	}
}

func hasResult(input int) bool { return input%7 != 0 }

// keyOf routes a result. With equal keys, each partition of the output gets the results of only one partition of the input.
// With quiet ones, all partitions but one soon get nothing more.
func (r *relay) keyOf(input int) string {
	switch {
	case r.keys == "equal":
		return strconv.Itoa(input)
	case r.keys == "quiet" && input > 16:
		return "busy"
	}
	return fmt.Sprint("customer ", input)
}

func (r *relay) work(in *instance) error {
	c := in.open("", r)
	if c == nil {
		return nil
	}
	defer c.Close()
	prefix := int(r.prefix.Load())
	options := client.RelayOptions{Size: 2 + in.random.IntN(20), AcceptEarlierLoss: r.accepts.Load()}
	if prefix > 0 {
		options.Prefix = fmt.Sprint("v", prefix)
	}
	err := c.Relay(in.signaled, inputName, relayGroup, outputName, options, func(_ context.Context, m client.Message) (*client.Message, error) {
		input := numberIn(m.Body)
		if input%23 == 0 {
			if _, again := r.failed.LoadOrStore(input, true); !again {
				return nil, errors.New("the function fails once")
			}
		}
		if err := r.handle(in, m); err != nil || !hasResult(input) {
			return nil, err
		}
		r.prefixes.Store(input, prefix)
		return &client.Message{Body: bodyOf(prefix*prefixStep + input), RoutingKey: r.keyOf(input)}, nil
	})
	if errors.Is(err, client.ErrRelayUnsafe) {
		r.noteLoss(lossInError, err.Error())
		r.stopped.Store(&err)
		return nil
	}
	return err
}

// Write reads the relay's log.
func (r *relay) Write(line []byte) (int, error) {
	r.noteLoss(lossInLog, string(line))
	unchecked := bytes.Contains(line, []byte("earlier prefix")) && bytes.Contains(line, []byte("checked=[]"))
	if unchecked || bytes.Contains(line, []byte("without some results")) {
		r.namedEarlier.Store(true)
	}
	if bytes.Contains(line, []byte("RelayOptions.Prefix")) {
		r.namedDrops.Store(true)
	}
	return len(line), nil
}

func (w *world) changePrefix() {
	l := w.workload
	w.pass(l.workers.stop)
	l.relay.prefix.Add(1)
	l.workers.start()
}

// rewindRelay replays the input without a new prefix. The output drops those results, so the relay must say so.
func (w *world) rewindRelay() {
	l := w.workload
	w.checkWorkload()
	w.pass(l.workers.stop)
	l.disturb(0)
	l.relay.limitRepeats(false)
	l.relay.namedDrops.Store(false)
	if !w.setOffset(inputName, relayGroup, `{"at":"first"}`) {
		w.fail("M5: the relay's group can't be moved")
	}
	l.workers.start()
	w.demand("W3", func() string {
		return unless(l.relay.namedDrops.Load() || l.relay.stopped.Load() != nil, "a rewound relay drops its results in silence")
	})
	w.checkWorkload()
	w.beginCalm()
	l.resume()
}

var advisedOffset = regexp.MustCompile(`run millrace tracking set (\S+) \S+ (\d+)`)

var doubtedInput = regexp.MustCompile(`"(\S+)" may reuse offsets that have results`)

// doubtsAddedPartition tells whether a relay has stopped at a partition that was added to its input. A disaster soon
// after that may keep the partition's first results, but lose its record and its stored offset. W2 allows that stop.
func doubtsAddedPartition(text string) bool {
	match := doubtedInput.FindStringSubmatch(text)
	return match != nil && partitionIn(match[1]).number >= firstPartitions
}

// attendRelay follows the advice of a relay that has stopped, if it had a reason.
func (w *world) attendRelay() {
	l := w.workload
	r := l.relay
	if r == nil || r.stopped.Load() == nil {
		return
	}
	w.pass(l.workers.stop)
	text := (*r.stopped.Swap(nil)).Error()
	w.log.say("the relay has stopped: " + text)
	w.events.add("relay advice", 1)
	switch advice := advisedOffset.FindStringSubmatch(text); {
	case r.prefix.Load() > 0 && r.lossy && r.rewound && advice != nil: // the record may have lost the input's timeline
		w.setOffset(advice[1], relayGroup, `{"offset":`+advice[2]+`}`)
	case r.prefix.Load() > 0 && r.lossy && strings.Contains(text, "AcceptEarlierLoss"):
		r.accepts.Store(true)
	case r.lossy && doubtsAddedPartition(text):
		r.prefix.Add(1)
	default:
		w.fail("W2: the relay needs a person: %s", text)
	}
	r.namedEarlier.Store(true)
	l.workers.start()
}

// checkResults waits until each input has its result.
func (w *world) checkResults(inputs []storedLog) {
	l := w.workload
	r := l.relay
	var missing []int
	w.demand("W3", func() string {
		if why := w.lagOf(relayGroup, inputs); why != "" {
			return why
		}
		missing = w.missingResults()
		for _, input := range missing {
			prefix, called := r.prefixes.Load(input)
			givenUp := called && prefix != int(r.prefix.Load()) && r.lossy && r.namedEarlier.Load()
			if !givenUp && !r.excused[input] {
				return fmt.Sprintf("input %d has no result, and the relay has not said so; %d have none", input, len(missing))
			}
		}
		return ""
	})
	w.checkNamedLosses(inputs, missing)
	r.excused = map[int]bool{}
	for _, input := range missing {
		r.excused[input] = true
	}
	r.lossy = false
	r.rewound = false
	r.namedEarlier.Store(false)
	if r.accepts.Swap(false) { // the advice is to run once with it
		w.pass(l.workers.stop)
		l.workers.start()
	}
}

// checkNamedLosses fails unless each range that the relay has named covers all new losses of its input partition.
func (w *world) checkNamedLosses(inputs []storedLog, missing []int) {
	r := w.workload.relay
	for key := range r.namedLosses.Range {
		named := key.(lostRange)
		for _, log := range inputs {
			for _, e := range log.entries {
				lost := log.stream == named.partition && slices.Contains(missing, e.number) && !r.excused[e.number]
				if outside := e.offset < named.first || e.offset > named.last; lost && outside {
					w.fail("W3: the relay names the offsets %d to %d of %s, but the result of offset %d is lost too", named.first, named.last, log.stream, e.offset)
				}
			}
		}
		w.events.add("named losses", 1)
	}
	r.namedLosses.Clear()
}

// missingResults returns the inputs without a result. It fails if a prefix has stored one twice.
func (w *world) missingResults() (inputs []int) {
	results := map[int]location{}
	done := map[int]bool{}
	for _, log := range w.readLogs(outputName, true) {
		for _, e := range log.entries {
			at := location{log.stream, e.offset}
			if first, twice := results[e.number]; twice {
				w.fail("W3: the result of input %d is both at %v and at %v", e.number%prefixStep, first, at)
			}
			results[e.number] = at
			done[e.number%prefixStep] = true
		}
	}
	for _, input := range w.workload.input.stored() {
		if hasResult(input) && !done[input] {
			inputs = append(inputs, input)
		}
	}
	return inputs
}
