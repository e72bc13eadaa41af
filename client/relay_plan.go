package client

import (
	"fmt"

	"github.com/millrace/millrace/internal/shell"
)

// A relay (Client.Relay) reads an input stream, and publishes a result for each message to an output
// stream. A result's publishing id is its input's offset plus one. The output drops any id that is not
// above the last one of that publisher name, so an input that comes again leaves no second result.
//
// That holds only while an offset means the same input, and the output keeps its results. So the relay
// keeps a record of the timelines of both. A timeline is the id of a stream's history. It changes when
// the stream is created again, and when a restore, a recovery or a forced promotion forks it. This file
// compares the record with the streams at the start of an activation, which is one worker's time with one
// input partition.

// relayState is what a relay finds when it gets an input partition.
type relayState struct {
	vhost, partition, group string
	acceptEarlierLoss       bool
	record                  relayFields

	input  timeline
	kept   offsetRange // the offsets that the input has; its next message gets kept.to
	gapEnd uint64      // where the input's last offset gap ends, or 0; a fork may leave such a gap
	stored uint64      // the group's position: the offset that it reads next

	outputs         []int64 // the timelines of the recorded partitions
	outputForked    bool
	lowest, highest uint64 // of those partitions' last publishing ids
	// complete is the input offset below which the output has all results of this publisher name. It may exceed
	// lowest; see relayCheckpoint.
	complete uint64
	emptied  bool // a partition has no result of this name, and no checkpoint says that it never had one

	baseline     *relayBaseline // nil if the record has none
	earlierLoss  inputRange     // covers the results that the output has lost since the baseline
	possibleLoss inputRange     // also covers those of names that seem to be deleted
	looksIntact  bool           // a redo has a checkpoint, and neither that nor the baseline shows a loss
}

// relayPlan is how an activation begins.
type relayPlan struct {
	record relayFields // to be written before any result
	from   uint64
	redo   bool // the output may lack results below the stored offset
}

// planActivation resumes at the stored offset, unless the output may have lost results. It then plans a redo.
//
// Moving the stored offset back would not be enough, because a leader that dies may forget the move. So the
// record shows the redo and its progress until it has passed every offset that can have been stored before.
func planActivation(s relayState) (relayPlan, error) {
	if s.reusesOffsets() {
		return relayPlan{}, fmt.Errorf("%w: %q may reuse offsets that have results, as after it was created again or restored without an offset gap; choose a new RelayOptions.Prefix",
			ErrRelayUnsafe, s.partition)
	}
	start := s.record.firstInput()
	if s.stored < start && !s.reachesStart() {
		return relayPlan{}, fmt.Errorf("%w: the stored offset lies before this prefix's first input; run %s, or choose a new RelayOptions.Prefix to relay those inputs again",
			ErrRelayUnsafe, shell.Millrace("tracking set", s.partition, s.group, start-1).In(s.vhost))
	}
	s.stored = max(s.stored, start) // a recovery may rewind the group to inputs that belong to an earlier prefix (W2)
	p := relayPlan{record: s.record, from: s.stored}
	if s.input.id != 0 {
		p.record.input = s.record.input.with(s.input.id)
	}
	if s.isNew() && s.stored > s.kept.from {
		p.record.start = max(s.record.start, s.stored+1)
	}
	if !s.mayLackResults() {
		p.record.output = s.record.output.with(s.outputs)
		return p, nil
	}
	p.redo = true
	p.record.output = s.record.output.with(redoOf(s.outputs))
	if begins := p.record.output != s.record.output; begins {
		p.record.redo = 0
		if !s.earlierLoss.empty() && !s.acceptEarlierLoss {
			return relayPlan{}, fmt.Errorf("%w: the output has lost results of an earlier prefix for offsets %d to %d of %q, and maybe for other input partitions; restore a newer copy of the output, or run once with RelayOptions.AcceptEarlierLoss, which logs the range of each partition, and then replay those with a new prefix; if you have only deleted that prefix's publisher name, nothing is lost, so skip the replay",
				ErrRelayUnsafe, s.earlierLoss.first, s.earlierLoss.next-1, s.partition)
		}
		if s.emptied && start > 0 && !s.acceptEarlierLoss { // the loss may reach back beyond this prefix
			return relayPlan{}, fmt.Errorf("%w: the output may have lost results from before offset %d of %q, where this prefix began; if an earlier prefix has written any, check that they are there; then run once with RelayOptions.AcceptEarlierLoss",
				ErrRelayUnsafe, start, s.partition)
		}
	}
	progress := p.record.redo
	if skipped := progress.failed() && s.stored == progress.next()+1; !skipped {
		p.from = min(s.stored, max(s.complete, start, progress.next()))
	}
	return p, nil
}

// needsBaseline reports whether the name begins after other inputs, or the operator accepts the output as it is.
func (p relayPlan) needsBaseline(s *relayState) bool {
	accepted := p.redo && s.acceptEarlierLoss && s.record.firstInput() > 0
	return accepted || p.record.start != s.record.start
}

// reachesStart reports whether the input is known to have no new messages below the offset at which the name began.
func (s *relayState) reachesStart() bool {
	start := s.record.firstInput()
	switch {
	case s.input.id == 0, s.record.input == 0:
		return false
	case s.record.input.matches(s.input.id):
		return !s.input.mirror || start <= s.kept.to
	}
	return s.input.forked && start <= s.gapEnd
}

// isNew reports whether the publisher name has never been used.
func (s *relayState) isNew() bool {
	return !s.record.knowsName() && s.highest == 0
}

// reusesOffsets reports whether new inputs may have offsets that the relay has used for other inputs.
// The output would drop their results as duplicates, without any error. So the relay must stop.
//
// In these examples the output's highest id is 60, so the offsets up to 59 are used:
//
//	the record has   the input                                              reuses offsets
//	timeline 7       is on timeline 7                                       no
//	timeline 7       was created again, and begins at 0                     yes
//	timeline 7       was restored up to 39, and continues at 40             yes
//	timeline 7       was restored up to 39, and continues at 1000 (a gap)   no
//	no timeline      has any timeline                                       see seemsReplaced
func (s *relayState) reusesOffsets() bool {
	// The offsets before the name's first input are used too, because the relay skips them.
	usedBelow := max(s.highest, s.record.firstInput())
	switch {
	case usedBelow == 0, s.isNew():
		return false
	case s.input.id == 0: // the broker reports no timeline, so there is nothing to compare
		return false
	case s.record.input.matches(s.input.id):
		return false
	case s.record.input != 0:
		continuesAboveUsed := s.input.forked && s.gapEnd >= usedBelow
		return !continuesAboveUsed
	}
	return s.seemsReplaced()
}

// seemsReplaced judges the input by weaker signs, for a used publisher name whose record lacks the
// input's timeline. The record may be lost, or date from a broker without timelines, or come from the
// recipe: the code that the guide of release 0.6 gave for a relay. With a highest id of 60 again, the
// first row that fits decides:
//
//	the input ends at 49, and is no mirror          yes: its next messages get 50 to 59
//	the recipe has recorded this timeline           no
//	the recipe has recorded another one, no fork    yes: the input was created again
//	the recipe has recorded another one, a fork     no: the recipe may have passed that fork
//	the group's position is past the input's start  no
//	the group's position is not                     yes
func (s *relayState) seemsReplaced() bool {
	switch {
	case s.highest > s.kept.to && !s.input.mirror: // a mirror may still catch up
		return true
	case s.record.recipe != 0: // the recipe records only the first timeline, and no later fork
		return s.record.recipe != uint64(s.input.id) && !s.input.forked
	}
	// Only the group's progress ties the results to this stream. A stream that was created again has no
	// stored offsets, so results without any progress probably belong to an earlier stream.
	return s.stored <= s.kept.from
}

func (s *relayState) mayLackResults() bool {
	switch {
	case s.record.output != 0:
		return !s.record.output.matches(s.outputs)
	case s.isNew():
		return false
	}
	return s.outputForked || s.highest == 0
}

// outputContinues reports whether a changed output may be a copy of the recorded one, so that checkpoints apply to it.
// An output that was created again needs every result, whatever they say.
//
// A cut-over from RabbitMQ forks nothing. But RabbitMQ has no timelines, so the record then shows 0 for each partition.
func (s *relayState) outputContinues() bool {
	movedFromRabbitMQ := s.record.output.matches(make([]int64, len(s.outputs)))
	return s.outputForked || movedFromRabbitMQ
}
