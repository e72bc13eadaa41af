package mirror

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
)

// State says how a stream of a feed is doing. A feed is the link to one source, and creates a
// mirror for each selected stream.
type State string

// The states.
const (
	Copying     State = "copying"
	CaughtUp    State = "level"       // it had all of its source at the last comparison
	Unreachable State = "unreachable" // the source does not answer, or refuses
	Missing     State = "missing"     // the source no longer has the stream
	Overtaken   State = "overtaken"   // the source has deleted messages that the mirror lacks
	Diverged    State = "diverged"    // the source does not have the mirror's messages
	NameTaken   State = "name taken"  // another stream is in the place of the mirror
	Refused     State = "refused"     // the mirror can't be created, or can't take a chunk
	Detached    State = "detached"    // it has no feed
	Unknown     State = "unknown"     // its leader does not answer
)

// states are those that a node can report.
var states = []State{Copying, CaughtUp, Unreachable, Missing, Overtaken, Diverged, NameTaken, Refused, Detached}

// stopped reports whether the state lasts until somebody acts.
func (s State) stopped() bool {
	return slices.Contains([]State{Missing, Overtaken, Diverged, NameTaken, Refused}, s)
}

// Fine reports whether nothing is wrong with a mirror in this state.
func (s State) Fine() bool { return s == Copying || s == CaughtUp || s == Detached }

func haltedState(h catalog.Halt) State {
	if h.Overtaken {
		return Overtaken
	}
	return Diverged
}

// Mirror describes one stream of a feed.
type Mirror struct {
	Feed   string `json:"feed,omitempty"`
	VHost  string `json:"vhost"`
	Stream string `json:"stream"`
	State  State  `json:"state"`
	Reason string `json:"reason,omitempty"`
	Stuck  bool   `json:"stuck,omitempty"` // it has made no progress for a minute
	Leader string `json:"leader,omitempty"`
	First  uint64 `json:"began_at_offset"`
	Next   uint64 `json:"next_offset"`
	// Skipped counts the offsets between those two that a forced promotion or a recovery has skipped.
	Skipped uint64 `json:"skipped_offsets,omitempty"`
	// Behind counts the offsets that the source had at the last comparison, and the mirror lacks.
	Behind uint64 `json:"behind_offsets"`
	// CaughtUpAt is a time at which the source had nothing that the mirror lacks now. LagSeconds have
	// passed since then, or since the mirror's newest message if the leader knows no such time.
	CaughtUpAt time.Time `json:"level_at,omitzero"`
	LagSeconds float64   `json:"lag_seconds"`
	// RaisedTimestamps counts the chunks that got a later timestamp from this leader.
	RaisedTimestamps int `json:"raised_timestamps,omitempty"`

	forbidden bool // the feed's user may not read the stream
}

// KnowsBehind reports whether Behind says anything. It is also 0 before the first comparison, and once the mirror has stopped comparing.
func (m Mirror) KnowsBehind() bool { return m.Behind > 0 || m.State == CaughtUp }

func byName(a, b Mirror) int {
	return cmp.Or(cmp.Compare(a.Feed, b.Feed), cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Stream, b.Stream))
}

// describe returns what the catalog knows about a mirror.
func describe(s *catalog.Stream, hasFeed bool) Mirror {
	m := Mirror{VHost: s.VHost, Stream: s.Name, State: Unknown, Leader: string(s.Leader.Node), First: uint64(s.Origin.FirstOffset)}
	if !hasFeed {
		m.State = Detached
		m.Reason = "it has no feed"
		return m
	}
	m.Feed = s.Mirror.Feed
	if s.Mirror.Halted() {
		m.State = haltedState(s.Mirror.Halt)
		m.Reason = s.Mirror.Halt.Reason
		m.Next = uint64(s.Mirror.Halt.Next)
		m.Skipped = s.Gaps.Between(s.Origin.FirstOffset, s.Mirror.Halt.Next)
	}
	return m
}

const notReported = "its leader has not reported yet"

// assumeStarted shows a new mirror as copying, even if its worker has not reported yet.
func (m *Mirror) assumeStarted() {
	if m.State == Unknown {
		m.State = Copying
		m.Reason = strings.TrimPrefix(strings.TrimPrefix(m.Reason, notReported), "; ")
		m.Next = m.First
	}
}

// Feed describes a feed without its secrets.
type Feed struct {
	Name      string    `json:"name"`
	VHost     string    `json:"vhost"`
	All       bool      `json:"all,omitempty"` // it follows a whole cluster, and has no virtual host of its own
	Match     string    `json:"match"`
	From      []string  `json:"from,omitempty"` // RabbitMQ's stream port
	FromHTTP  []string  `json:"from_http"`
	FromVHost string    `json:"from_vhost"`
	FromUser  string    `json:"from_user"`
	Replace   bool      `json:"replace,omitempty"`
	Created   time.Time `json:"created"`
	// Failure says why the source's definitions could not be read and applied the last time.
	Failure string `json:"failure,omitempty"`
	// LeftOut is what a feed of a whole cluster can't copy. Deletions wait until an operator accepts them.
	LeftOut   []Definition `json:"left_out,omitempty"`
	Deletions []Definition `json:"deletions,omitempty"`
	// NotCopied are the users and rights that the source has changed, and that the feed leaves alone.
	NotCopied []Definition `json:"not_copied,omitempty"`
}

func describeFeed(f *catalog.Feed) Feed {
	return Feed{
		Name: f.Name, VHost: f.VHost, All: f.All, Match: f.Match, Replace: f.Replace, Created: time.UnixMilli(int64(f.Created)).UTC(),
		From: f.Source.Rabbit, FromHTTP: f.Source.HTTP, FromVHost: f.Source.VHost, FromUser: f.Source.User,
	}
}

// Report describes feeds and mirrors.
type Report struct {
	Feeds   []Feed   `json:"feeds"`
	Mirrors []Mirror `json:"mirrors"`
}

// part is what one node contributes to a Report.
type part struct {
	Mirrors  []Mirror
	Notes    []Mirror // from reading a source's definitions; see takeOver
	Failures []failure
	Lists    []lists `json:",omitempty"`
}

type lists struct {
	Feed               string
	LeftOut, Deletions []Definition
}

type failure struct {
	Feed, Text string
	Lasting    bool
}

// unmirrored returns a status row for each stream that the source offers and that still has no
// mirror here. The rows were noted when the source's streams were last listed, and give the reason.
func (p *part) unmirrored(view *catalog.State) (rows []Mirror) {
	for _, note := range p.Notes {
		s, exists := view.Stream(note.VHost, note.Stream)
		if _, lasts := view.Feed(note.Feed); lasts && note.State != "" && (!exists || s.Mirror.Feed != note.Feed) {
			rows = append(rows, note)
		}
	}
	return rows
}

// reportOf joins the catalog with the nodes' parts. It covers one feed, or all if name is empty.
func reportOf(view *catalog.State, parts []part, name string) *Report {
	report := &Report{Feeds: []Feed{}, Mirrors: []Mirror{}}
	led := map[qualifiedName][]Mirror{}
	notes := map[qualifiedName]Mirror{}
	failures := map[string]string{}
	found := map[string]lists{}
	for _, p := range parts {
		for _, l := range p.Lists {
			found[l.Feed] = l
		}
		for _, m := range p.Mirrors {
			led[qualifiedName{m.VHost, m.Stream}] = append(led[qualifiedName{m.VHost, m.Stream}], m)
		}
		for _, note := range p.Notes {
			notes[qualifiedName{note.VHost, note.Stream}] = note
		}
		for _, f := range p.Failures {
			failures[f.Feed] = f.Text
		}
		report.Mirrors = append(report.Mirrors, p.unmirrored(view)...)
	}
	for s := range view.Streams() {
		if !s.Mirrored() {
			continue
		}
		m := describe(s, view.FeedOf(s) != nil)
		k := qualifiedNameOf(s)
		// A node whose catalog lags may report a mirror that it no longer leads, or an old state.
		at := slices.IndexFunc(led[k], func(l Mirror) bool {
			return l.Leader == m.Leader && l.Feed == m.Feed && (m.State == Unknown || l.State == m.State)
		})
		if at >= 0 {
			m = led[k][at]
		} else if m.State == Unknown {
			m.Reason = notReported
		}
		if note := notes[k]; note.Feed == m.Feed && !strings.Contains(m.Reason, note.Reason) {
			m.Reason = strings.TrimPrefix(m.Reason+"; "+note.Reason, "; ")
		}
		report.Mirrors = append(report.Mirrors, m)
	}
	for f := range view.Feeds() {
		if name == "" || f.Name == name {
			feed := describeFeed(f)
			feed.Failure = failures[f.Name]
			feed.LeftOut = found[f.Name].LeftOut
			feed.Deletions = found[f.Name].Deletions
			if f.All {
				feed.NotCopied = listed(notCopied(view))
			}
			report.Feeds = append(report.Feeds, feed)
		}
	}
	report.Mirrors = slices.DeleteFunc(report.Mirrors, func(m Mirror) bool { return name != "" && m.Feed != name })
	slices.SortFunc(report.Mirrors, byName)
	return report
}
