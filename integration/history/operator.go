package history

import (
	"maps"
	"slices"
	"time"
)

// Command is a run of the command line by the operator, together with its dry run.
type Command struct {
	Name   string        `json:"name"` // "replica remove"
	Line   string        `json:"line"`
	Node   string        `json:"node"`             // the node that was asked
	Stream string        `json:"stream,omitempty"` // empty for a command about nodes
	Start  time.Duration `json:"start"`            // before the dry run
	End    time.Duration `json:"end"`
	// Result is OK after exit 0. It is Fail after a refusal, and if the dry run failed or warned.
	Result Result `json:"result"`
	Said   string `json:"said,omitempty"` // on standard error
	// Changed means that the operator saw the command's effect afterwards.
	Changed bool `json:"changed,omitempty"`
	// Preview is what the dry run announced. It is nil if the command claims to delete no message.
	Preview *Preview `json:"preview,omitempty"`
}

// Preview is a dry run's answer about one stream.
type Preview struct {
	Keeps  uint64  `json:"keeps"`            // the first offset that stays
	Limits *Limits `json:"limits,omitempty"` // in force afterwards; nil for a trim
}

// Limits bound what a stream keeps. A zero limit is no limit.
type Limits struct {
	BytesMax uint64        `json:"bytes_max,omitempty"`
	AgeMax   time.Duration `json:"age_max,omitempty"`
}

// Pause is a period in which nobody expects a confirm from a stream. Either its only publisher
// rests, or the operator may have deleted it.
type Pause struct {
	Stream  string        `json:"stream"`
	Deleted bool          `json:"deleted,omitempty"`
	Start   time.Duration `json:"start"`
	End     time.Duration `json:"end"`
}

// Census is what the nodes' files held of a stream during a period. It is taken about once a second.
type Census struct {
	Stream string        `json:"stream"`
	Start  time.Duration `json:"start"`
	End    time.Duration `json:"end"`
	Voters int           `json:"voters"` // the fewest that any node named
	Copies []Copy        `json:"copies"`
	// Parts are the ranges in the bucket, after the files were read.
	Parts []Copy `json:"parts,omitempty"`
}

// Copy is the range of offsets in one node's files.
type Copy struct {
	Node  string `json:"node"`
	First uint64 `json:"first"`
	Next  uint64 `json:"next"`
	// Unknown means that the files could not be read, or that a fault is damaging them.
	Unknown bool `json:"unknown,omitempty"`
}

// Tally counts the results of the commands with one name.
type Tally struct {
	Name                           string
	Ran, Refused, Unknown, Changed int
}

// Tallies counts the operator's commands by name. The last entry is the sum.
func (h *History) Tallies() (list []Tally) {
	sum := &Tally{Name: "all"}
	byName := map[string]*Tally{}
	for _, c := range h.Commands {
		if byName[c.Name] == nil {
			byName[c.Name] = &Tally{Name: c.Name}
		}
		byName[c.Name].add(c)
		sum.add(c)
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		list = append(list, *byName[name])
	}
	return append(list, *sum)
}

func (t *Tally) add(c *Command) {
	t.Ran++
	switch {
	case c.Result == Fail:
		t.Refused++
	case c.Result == Unknown:
		t.Unknown++
	case c.Changed:
		t.Changed++
	}
}
