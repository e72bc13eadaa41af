package sim

import (
	"fmt"
	"math"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// position is a stored offset with its metadata.
type position struct {
	offset   chunk.Offset
	metadata string
}

// nowhere is the position of a name without an offset. Groups use only offsets from bookmarkBase on.
var nowhere position

func positionIn(state *tracking.State, name string) position {
	stored, _ := state.Offset([]byte(name))
	return position{stored.Offset, stored.Metadata}
}

func (p position) String() string {
	if p == nowhere {
		return "no offset"
	}
	return fmt.Sprintf("%d %.12q", p.offset-bookmarkBase, p.metadata)
}

// change is a request that may change a name's position.
type change struct {
	position
	at leaderEpoch
	// isStore marks a stream client's store. It keeps the metadata if the name has that offset already.
	isStore bool
	// begun and ended order the requests and answers of one history.
	begun, ended int
}

// open is the end of a change that has no answer yet.
const open = math.MaxInt

// history is all that clients have asked of one name. It judges a position by those requests alone, so a defect
// in the way that package tracking applies chunks can't change the expectation too.
type history struct {
	changes      []*change
	acknowledged *change // the one that began last
	events       int
	evicts       bool // the cap on names may remove the position
}

func (h *history) begin(c *change) {
	h.events++
	c.begun = h.events
	c.ended = open
	h.changes = append(h.changes, c)
}

func (h *history) end(c *change) {
	h.events++
	c.ended = h.events
}

func (h *history) acknowledge(c *change) {
	if h.acknowledged == nil || h.acknowledged.begun < c.begun {
		h.acknowledged = c
	}
}

// last returns the position of the last request.
func (h *history) last() position {
	if len(h.changes) == 0 {
		return nowhere
	}
	return h.changes[len(h.changes)-1].position
}

// hasCommitted reports whether a commit has named this offset together with this metadata.
func (h *history) hasCommitted(p position) bool {
	return slices.ContainsFunc(h.changes, func(c *change) bool { return c.position == p })
}

// allows reports whether a name may have a position once a change is acknowledged. Another change can have replaced
// that one unless it had ended before, or went to an earlier leader.
func (h *history) allows(since *change, p position) bool {
	if p == since.position {
		return true
	}
	stored := false   // a stream client has stored p's offset
	moved := h.evicts // the name may have had another offset, or none, when that store came
	for _, c := range h.changes {
		switch {
		case c.ended < since.begun || c.at.epoch < since.at.epoch:
		case c.offset != p.offset:
			moved = true
		case c.isStore:
			stored = true
		case c.position == p:
			return true
		}
	}
	return stored && moved && p.metadata == ""
}
