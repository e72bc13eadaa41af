package admin

import (
	"errors"
	"fmt"
	"strings"

	"github.com/millrace/millrace/cluster/catalog"
)

// FeedHealth sums up the mirrors that one node leads for a feed, the link to one source cluster.
// Package mirror fills it in.
type FeedHealth struct {
	Feed       string         `json:"feed"`   // empty for the mirrors without one
	States     map[string]int `json:"states"` // every state, with the number of its mirrors
	Behind     uint64         `json:"behind_offsets"`
	LagSeconds float64        `json:"lag_seconds"` // of the mirror that has been behind its source for longest
	// Stopped names some of the mirrors that need an operator, and Stuck some that make no progress.
	StoppedMirrors int      `json:"stopped_mirrors,omitempty"`
	Stopped        []string `json:"stopped,omitempty"`
	StuckMirrors   int      `json:"stuck_mirrors,omitempty"`
	Stuck          []string `json:"stuck,omitempty"`
	// Failure says why the metadata's leader has not read the source's definitions for a minute.
	Failure string `json:"failure,omitempty"`
	// Switch is the step of an unfinished switchover from the source to this cluster. Only the
	// metadata's leader reports it.
	Switch string `json:"switch,omitempty"`
	// DeletionsWait says why definitions that the source has deleted remain here.
	DeletionsWait string `json:"deletions_wait,omitempty"`
	// NotCopied names some users and rights that the source has changed, and that the feed leaves alone.
	NotCopied string `json:"not_copied,omitempty"`
	// Detached names some of the mirrors without a feed.
	Detached []string `json:"detached,omitempty"`
}

// feedsText joins what describe says about each feed.
func (h *Health) feedsText(describe func(*FeedHealth) string) string {
	var texts []string
	for i := range h.Feeds {
		if text := describe(&h.Feeds[i]); text != "" {
			texts = append(texts, fmt.Sprintf("feed %q: %s", h.Feeds[i].Feed, text))
		}
	}
	return strings.Join(texts, "; ")
}

func (h *Health) detachedText() string {
	for _, f := range h.Feeds {
		if len(f.Detached) > 0 {
			return some(f.Detached, f.States["detached"])
		}
	}
	return ""
}

// findOtherSites returns the virtual hosts that belong to another site.
func findOtherSites(view *catalog.State) (standby, moved []string) {
	for v := range view.VHosts() {
		switch err := view.CheckSite(v.Name); {
		case errors.Is(err, catalog.ErrStandby):
			standby = append(standby, v.Name)
		case err != nil:
			moved = append(moved, v.Name)
		}
	}
	return standby, moved
}

var mirrorMetrics = []metric[Health]{
	family("mirrors", "Mirrors that this node leads, by state.", func(h *Health, add addSeries) {
		for _, f := range h.Feeds {
			for state, n := range f.States {
				add(float64(n), f.Feed, state)
			}
		}
	}, "feed", "state"),
	family("mirror_behind_offsets", "Offsets that the mirrors which this node leads still had to copy at their last comparison.", func(h *Health, add addSeries) {
		for _, f := range h.Feeds {
			add(float64(f.Behind), f.Feed)
		}
	}, "feed"),
	family("mirror_lag_seconds", "The longest time since a mirror that this node leads was known to be caught up with its source.", func(h *Health, add addSeries) {
		for _, f := range h.Feeds {
			add(f.LagSeconds, f.Feed)
		}
	}, "feed"),
}
