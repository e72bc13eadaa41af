package differential

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// A row is an intended difference, with its line in docs/reference/differences.md.
type row struct {
	topic, rabbitmq, millrace, reason string
	matches                           []match
}

// A match is one way in which a row shows.
type match struct {
	// These patterns must match from the start of their texts. That of a step begins with its port.
	step, field, rabbitmq, millrace string
	when                            func(difference) bool // if set, it must hold too
	// parts says that the brokers' states differ from here on, so the program ends.
	parts bool
}

// rowFor returns the row that explains a difference, or nil.
func rowFor(d difference) (*row, match) {
	step := strings.TrimPrefix(d.step.String(), d.step.User+" ")
	for i, r := range intended {
		for _, m := range r.matches {
			if begins(d.field, m.field) && begins(step, m.step) && begins(d.rabbitmq, m.rabbitmq) && begins(d.millrace, m.millrace) && (m.when == nil || m.when(d)) {
				return &intended[i], m
			}
		}
	}
	return nil, match{}
}

var compiled sync.Map // by pattern

func begins(text, pattern string) bool {
	re, ok := compiled.Load(pattern)
	if !ok {
		re = regexp.MustCompile("^(?:" + pattern + ")")
		compiled.Store(pattern, re)
	}
	return re.(*regexp.Regexp).MatchString(text)
}

// Topics names the intended differences.
func Topics() (all []string) {
	for _, r := range intended {
		all = append(all, r.topic)
	}
	return all
}

// last returns the latest earlier step that satisfies a condition, or the zero Step.
func (d difference) last(is func(Step) bool) Step {
	for _, s := range slices.Backward(d.before) {
		if is(s) {
			return s
		}
	}
	return Step{}
}

func (d difference) lastPermission() Step {
	return d.last(func(s Step) bool { return s.Action == "set-permission" || s.Action == "delete-permission" })
}

// restricted holds for a step of the tenant after the program has narrowed its rights.
func restricted(d difference) bool {
	topic := d.last(func(s Step) bool { return s.Action == "set-topic-permission" && s.text("exchange") == d.step.Name })
	return d.step.User == tenant && (d.lastPermission().Action == "set-permission" || topic.Action != "")
}

// shutOut holds for a step of the tenant while it has no permission.
func shutOut(d difference) bool {
	return d.step.User == tenant && d.lastPermission().Action == "delete-permission"
}

// refusesStream holds if Millrace's refusal names something else than the step's exchange.
func refusesStream(d difference) bool {
	return restricted(d) && !strings.Contains(d.millrace, "for "+show(inPath(d.step.Name)))
}

// afterStoredOffset holds if an offset was stored since the stream was last deleted, and Millrace's
// offsets have no hole that a filter does not explain.
func afterStoredOffset(d difference) bool {
	s := d.last(func(s Step) bool {
		return s.Name == d.step.Name && (s.Action == "store-offset" || s.Action == "delete-stream")
	})
	return s.Action == "store-offset" && (d.step.text("filter") != "" || consecutive(d.millrace))
}

func consecutive(list string) bool {
	offsets := elements(list)
	for i := 1; i < len(offsets); i++ {
		if previous, _ := strconv.Atoi(offsets[i-1]); offsets[i] != strconv.Itoa(previous+1) {
			return false
		}
	}
	return true
}

func elements(list string) []string { return strings.Fields(strings.Trim(list, "[]")) }

// isOtherExchange reports whether a name was declared as an exchange that is no super stream in Millrace.
func (d difference) isOtherExchange(name string) bool {
	s := d.last(func(s Step) bool {
		return s.Name == name && (s.Action == "declare-exchange" || s.Action == "declare-super-stream")
	})
	return slices.Contains(builtIn, name) || s.Action == "declare-exchange" &&
		(s.text("type") != "direct" || s.flag("auto_delete") || s.flag("internal") || get[string](s.arguments(), "alternate-exchange") != "")
}

func ofOtherExchange(d difference) bool { return d.isOtherExchange(d.step.Name) }

// ofNoPartition holds if the field describes a binding that makes no partition.
func ofNoPartition(d difference) bool {
	words := strings.Split(d.field, `"`) // the source is the first quoted word, and the kind of destination the second
	return words[3] == "exchange" || d.isOtherExchange(words[1])
}

// reordered holds if both lists have the same streams, and one was bound without an order.
func reordered(d difference) bool {
	s := d.last(func(s Step) bool {
		return s.Action == "bind" && s.Name == d.step.Name && s.arguments()[partitionOrder] == nil
	})
	sorted := func(list string) []string { return slices.Sorted(slices.Values(elements(list))) }
	return s.Action != "" && slices.Equal(sorted(d.rabbitmq), sorted(d.millrace))
}

// ofPartition holds if the field describes a stream that was created with its super stream.
func ofPartition(d difference) bool {
	return d.last(func(s Step) bool {
		return slices.ContainsFunc(s.partitions(), func(name string) bool { return strings.HasPrefix(d.field, "queues "+show(name)) })
	}).Action != ""
}
