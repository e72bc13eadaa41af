package cli

import (
	"math"

	"github.com/millrace/millrace/cmd/millrace/cli/output"
)

// skipped counts the messages that moves of an offset skip. Every command that moves one forward prints it (P3).
type skipped struct {
	messages uint64
	atMost   bool // a leader before release 0.8 does not count, so messages includes the offsets without one
}

func (s *skipped) add(m *offsetMove) {
	var n uint64
	switch {
	case m.Skipped != nil:
		n = *m.Skipped
	case m.Removed:
	case m.Before == nil:
		n = min(m.Value, math.MaxUint64-1) + 1
		s.atMost = true
	case m.Value > *m.Before:
		n = m.Value - *m.Before
		s.atMost = true
	}
	s.messages += min(n, math.MaxUint64-s.messages)
}

func skippedBy(m *offsetMove) (s skipped) {
	s.add(m)
	return s
}

func skippedInAll(moves []partitionMove) (s skipped) {
	for _, m := range moves {
		s.add(&m.offsetMove)
	}
	return s
}

func (s *skipped) text() string {
	text := output.Count(s.messages) + " message"
	if s.messages != 1 {
		text += "s"
	}
	if s.atMost {
		return "up to " + text
	}
	return text
}

// skipWarning is the sentence for a prompt, or "".
func skipWarning(m *offsetMove) string {
	if s := skippedBy(m); s.messages > 0 {
		return " It will skip " + s.text() + "."
	}
	return ""
}

func (c *confirmedCall) noteSkipped(consumerName string, s skipped) {
	if s.messages > 0 {
		c.note("%s %s %s", consumerName, did(c.dry, "skips", "would skip"), s.text())
	}
}
