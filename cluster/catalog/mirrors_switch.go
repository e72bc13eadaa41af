package catalog

import "github.com/millrace/millrace/segstore/chunk"

// Switch records how far a planned failover to the mirrors has come. The source's streams are read-only
// meanwhile. Either its mirrors are promoted or the source is opened again. This record decides which,
// so no crash and no second operator can cause both.
type Switch struct {
	Step SwitchStep `json:"step,omitempty"`
	// Serial counts the steps. It keeps a step of an undone switch out of a later one.
	Serial uint64 `json:"serial,omitempty"`
	// ReadOnly names the mirrors whose sources were made read-only before the switch. An undo leaves those alone.
	ReadOnly []chunk.Incarnation `json:"read-only,omitempty"`
}

// SwitchStep is the state of a Switch.
type SwitchStep string

// The steps:
//
//	SwitchNone ─▶ SwitchDemoting ─▶ SwitchPromoting ─▶ the feed ends
//	    ▲               │
//	    └── SwitchUndoing
const (
	SwitchNone      SwitchStep = ""
	SwitchDemoting  SwitchStep = "demoting"
	SwitchPromoting SwitchStep = "promoting"
	SwitchUndoing   SwitchStep = "undoing"
)

// follows reports whether the step may come after another.
func (s SwitchStep) follows(before SwitchStep) bool {
	switch s {
	case SwitchDemoting:
		return before == SwitchNone
	case SwitchPromoting, SwitchUndoing:
		return before == SwitchDemoting
	}
	return s == SwitchNone && before == SwitchUndoing
}

// StepSwitch takes the next step of a feed's switch. A feed is the set of mirrors that
// follow one source.
type StepSwitch struct {
	Feed string `json:"feed"`
	// Created tells the feed from a later one of its name.
	Created chunk.Timestamp `json:"created"`
	// To must have the next Serial.
	To Switch `json:"to"`
}

func (*StepSwitch) kind() string { return "feed.switch" }

func (c *StepSwitch) apply(e *edit) []Outcome {
	old, ok := e.feeds.get(c.Feed)
	switch {
	case !ok || old.Created != c.Created:
		return singleResult(refuse(ErrFeedMissing, "%q", c.Feed))
	case c.To.Serial != old.Switch.Serial+1 || !c.To.Step.follows(old.Switch.Step):
		return singleResult(refuse(ErrUnsafe, "another command has changed the switch of feed %q", c.Feed))
	}
	f := *old
	f.Switch = c.To
	e.feeds = e.feeds.put(f.Name, &f)
	return singleResult(nil)
}
