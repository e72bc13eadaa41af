package mirror

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/admin/lag"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
	"github.com/millrace/millrace/tracking"
)

// storedOffsets holds a stream's stored offsets by consumer name.
type storedOffsets map[string]chunk.Offset

// streamAudit compares a mirror's log with its source. It does no I/O.
type streamAudit struct {
	stream      *catalog.Stream
	here, there logState
	fromRabbit  bool
	// asked means that the source has answered. Otherwise its side has only the offsets that were copied last.
	asked bool
	// going is what retention deletes after the promotion makes the mirror an ordinary stream, and
	// goingLifted what it does without max-age.
	going, goingLifted expiringRange
	liftMaxAge         bool         // the operator allows that
	mayDefer           bool         // see promotion.mayDefer
	trimmed            chunk.Offset // see inspection
	readable           chunk.Offset // the first offset that the promoted stream would show without trimmed
	takesTrims         bool         // see inspection
	skipped            uint64       // see worker.countSkipped
	horizon            chunk.Offset // the highest one of the mirror's thinned chunks
	noGap              bool
	// rehearsing means that the source's consumers still run. copied are their offsets as the feed has stored them last.
	rehearsing bool
	copied     storedOffsets

	findingList
}

// logState is the state of a stream on the source or on the mirror.
type logState struct {
	first, next chunk.Offset
	offsets     storedOffsets
	starts      catalog.Starts // only of a Millrace source
}

// expiringRange is the start of a log that retention deletes.
type expiringRange struct {
	messages uint64
	before   chunk.Offset
	limit    string
}

func goingOf(units []retention.Unit) (g expiringRange) {
	for _, u := range units {
		if u.Goes() && u.Verdict != retention.Trimmed && u.Records > 0 {
			g.messages += u.Records
			g.before = u.NextOffset
			g.limit = map[retention.Decision]string{retention.TooOld: "max-age", retention.TooMuch: "max-length-bytes"}[u.Verdict]
		}
	}
	return g
}

// run returns the stream's findings, and reports whether the promotion lifts the stream's max-age.
func (a *streamAudit) run() (_ findingList, lifts bool) {
	if a.asked {
		a.ends()
	}
	a.trims()
	a.keys()
	a.offsets()
	lifts = a.retention()
	return a.findingList, lifts
}

func (a *streamAudit) ends() {
	at := qualifiedNameOf(a.stream)
	switch {
	case max(a.there.first, a.there.starts.Higher().Before) >= a.here.first:
	case a.here.first <= a.stream.Trim.Before:
		a.add(Noted, KindRetention, at, "it lacks the offsets %d to %d, which were trimmed here", a.there.first, a.here.first-1)
	default:
		a.add(Refuses, KindRetention, at, "it lacks the offsets %d to %d, which the source still has", a.there.first, a.here.first-1)
	}
	if a.skipped > 0 {
		a.add(Refuses, KindSkipped, at, "it lacks at least %s that the source had accepted as lost, and has again; delete it here with millrace stream delete, so that the feed copies it anew",
			counted(a.skipped, "message"))
	}
	// RabbitMQ also ends later if tracking chunks (stored offsets) follow its last message, because
	// they use up offsets there.
	gap := a.stream.Mirror.GapAcceptedAt == catalog.Given(int64(a.here.next)) || a.there.first > a.here.next && !a.fromRabbit
	read := slices.ContainsFunc(slices.Collect(maps.Values(a.there.offsets)), func(o chunk.Offset) bool { return o != tracking.AtStart && o > a.here.next })
	switch {
	case a.there.next <= a.here.next:
	case gap || a.fromRabbit && read:
		a.add(Refuses, KindMessages, at, "it ends at offset %d and its source at %d, so new messages would reuse offsets; publish one message to the source", a.here.next, a.there.next)
	case !a.fromRabbit:
		a.add(Refuses, KindChanging, at, "it ends at offset %d, and its source has gone on to %d", a.here.next, a.there.next)
	}
}

// trims names the messages that only the source has trimmed. A planned switch deletes them here. Other promotions let
// consumers read them again, because the trim may have been the disaster.
func (a *streamAudit) trims() {
	at := qualifiedNameOf(a.stream)
	switch first, end := max(a.here.first, a.readable), min(a.trimmed, a.here.next); {
	case first >= end:
	case a.takesTrims:
		a.add(Noted, KindRetention, at, "the switch deletes its offsets %d to %d, which the source has trimmed; to keep them, export the stream first", first, end-1)
	default:
		a.add(Noted, KindRetention, at, "it still has the offsets %d to %d, which the source has trimmed; millrace stream trim with --before %d deletes them here",
			first, end-1, end)
	}
}

func (a *streamAudit) offsets() {
	here, there, copied := a.here.offsets.withStarts(), a.there.offsets.withStarts(), a.copied.withStarts()
	var differing, own []string
	for _, name := range slices.Sorted(maps.Keys(there)) {
		offset, stored := here[name]
		switch {
		case here.text(name) == there.text(name):
		case a.rehearsing && copied.text(name) != there.text(name): // the feed will copy it
		case there[name] == tracking.AtStart && stored && offset < a.there.first: // both mean the oldest message
		default:
			differing = append(differing, fmt.Sprintf("%q has %s here and %s there", name, here.text(name), there.text(name)))
		}
	}
	if len(differing) > 0 {
		a.add(Refuses, KindOffsets, qualifiedNameOf(a.stream), "its stored offsets differ from the source's (%s); make them equal with millrace tracking set", strings.Join(firstOf(differing), ", "))
	}
	for _, name := range slices.Sorted(maps.Keys(here)) {
		if _, known := there[name]; a.asked && !known && here[name] != tracking.AtStart { // a start at offset 0 skips nothing
			own = append(own, name)
		}
	}
	if len(own) > 0 {
		a.add(Noted, KindOffsets, qualifiedNameOf(a.stream), "only this cluster has stored offsets for %s", quoted(own))
	}
}

// position returns what a stored name's consumer holds. The audit does not know which names are untracked, so it
// counts every remembered start.
func (o storedOffsets) position(name string) (consumerName string, p tracking.Position) {
	consumerName, isStart := tracking.ConsumerOf(name)
	if !isStart {
		name = tracking.StartName(name)
	}
	p.Offset, p.Stored = o[consumerName]
	p.Start, p.Remembered = o[name]
	return consumerName, p
}

// withStarts returns a copy in which a start that tracking.Position.WithFirst takes is merged into its consumer's offset.
// Other starts keep their own names.
func (o storedOffsets) withStarts() storedOffsets {
	result := storedOffsets{}
	for name, offset := range o {
		consumerName, p := o.position(name)
		startAlone := tracking.Position{Start: p.Start, Remembered: p.Remembered}
		if _, applies := startAlone.WithFirst(); applies {
			result[consumerName], _ = p.WithFirst()
		} else {
			result[name] = offset
		}
	}
	return result
}

// readersBefore returns the consumers that may still read a message before an offset, in order. That includes those
// with the highest number, because Kafka's groups and Java's consumers may then begin anew.
func (o storedOffsets) readersBefore(end chunk.Offset) []string {
	readers := map[string]bool{}
	for name := range o {
		consumerName, p := o.position(name)
		if earliest, _, _ := p.Span(); earliest < end || p.Offset == lag.Exempt {
			readers[consumerName] = true
		}
	}
	return slices.Sorted(maps.Keys(readers))
}

func (o storedOffsets) text(consumerName string) string {
	switch offset, ok := o[consumerName]; {
	case !ok:
		return "none"
	case offset == tracking.AtStart:
		return "the start"
	default:
		return fmt.Sprint(offset)
	}
}

// defers reports whether the promotion makes max-age count from now.
func (a *streamAudit) defers() bool {
	return a.mayDefer && a.goingLifted.messages < a.going.messages
}

// retention adds a finding for the messages that retention would delete right after the promotion, and reports
// whether max-age is lifted to keep them. A mirror can exceed its limits because it keeps all that its source has,
// and RabbitMQ never deletes its newest segment.
func (a *streamAudit) retention() (lifts bool) {
	at := qualifiedNameOf(a.stream)
	g := a.going
	liftable := a.goingLifted.messages < g.messages
	lifts = liftable && a.liftMaxAge
	if lifts {
		a.add(Noted, KindRetention, at, "its max-age of %s is lifted, which keeps %s", a.stream.Retention().MaxAge, counted(g.messages-a.goingLifted.messages, "message"))
		g = a.goingLifted
	}
	if a.defers() {
		a.add(Noted, KindRetention, at, "its max-age of %s counts from the promotion, which keeps %s for that long; millrace stream trim frees the space earlier",
			a.stream.Retention().MaxAge, counted(g.messages-a.goingLifted.messages, "expired message"))
		g = a.goingLifted
	}
	liftHelps := a.goingLifted.messages < g.messages
	if g.messages == 0 {
		return lifts
	}
	readers := a.here.offsets.readersBefore(g.before)
	text := fmt.Sprintf("%s deletes %s before offset %d", g.limit, counted(g.messages, "message"), g.before)
	if len(readers) > 0 {
		text += ", unread by " + quoted(readers)
	}
	if liftHelps {
		text += "; --lift-max-age prevents that"
	} else if capping := a.stream.OperatorPolicy; g.limit == "max-age" && capping.MaxAge != "" && !a.stream.IsCompact() {
		text += fmt.Sprintf("; operator policy %q sets that limit", capping.Name)
	}
	// Not every reader stores an offset. RabbitMQ would keep these messages for it, while Millrace deletes them too.
	sourceKeeps := a.fromRabbit && g.limit == "max-age"
	a.add(refusesIf(len(readers) > 0 || sourceKeeps), KindRetention, at, "%s", text)
	a.findingList[len(a.findingList)-1].LiftHelps = liftHelps
	return lifts
}
