package catalog

import (
	"cmp"
	"iter"
)

// Baseline is what a feed of a whole cluster last saw of one definition. The next reading compares each side with
// it, because the two sides can't be compared with each other: equal passwords have different hashes.
//
// Like the marks of copied items, baselines outlast their feed, and end with the promotion.
type Baseline struct {
	Item Item `json:"item"`
	// Source and Here are digests of the two values. One is empty if that side lacks the item.
	Source string `json:"source,omitempty"`
	Here   string `json:"here,omitempty"`
	// Ignored means that the source has changed the item, and that this cluster still lacks the change.
	Ignored bool `json:"ignored,omitempty"`
}

// Baseline looks up that of an item.
func (s *State) Baseline(i Item) (Baseline, bool) { return s.baselines.get(i.key()) }

// Baselines yields all baselines.
func (s *State) Baselines() iter.Seq[Baseline] { return values(s.baselines.all()) }

// CopiedFrom identifies the cluster from which the copied items come, or is empty.
func (s *State) CopiedFrom() string { return s.copiedFrom }

// RecordBaselines stores what a reading has seen. A baseline with no digest is deleted.
type RecordBaselines struct {
	Feed      string     `json:"feed"`
	Baselines []Baseline `json:"baselines,omitempty"`
	// From, if set, is the new State.CopiedFrom.
	From string `json:"from,omitempty"`
}

func (*RecordBaselines) kind() string { return "feed.baselines" }

func (c *RecordBaselines) apply(e *edit) []Outcome {
	if f, ok := e.feeds.get(c.Feed); !ok || !f.All {
		return singleResult(refuse(ErrFeedMissing, "%q, for a whole cluster", c.Feed))
	}
	for _, b := range c.Baselines {
		if b.Source == "" && b.Here == "" {
			e.baselines = e.baselines.remove(b.Item.key())
		} else {
			e.baselines = e.baselines.put(b.Item.key(), b)
		}
	}
	e.copiedFrom = cmp.Or(c.From, e.copiedFrom)
	return singleResult(nil)
}
