package catalog

import (
	"cmp"
	"iter"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"

	"github.com/millrace/millrace/segstore/chunk"
)

// A mirror is a read-only stream that copies a stream of another cluster, its source, at the same
// offsets. A feed says which cluster that is, and which of its streams are mirrored. This file only
// records feeds and the states of mirrors. Package mirror does the copying, on each mirror's leader.

// FeedsMax bounds the feeds of a cluster. The metadata's leader asks each source every 30 s.
const FeedsMax = 100

// Feed names a source cluster, and the streams of it that mirrors follow.
type Feed struct {
	Name  string `json:"name"`
	VHost string `json:"vhost"`
	// All makes the feed mirror every virtual host, and copy definitions such as users and
	// policies. VHost, Match and Source.VHost are then empty.
	All bool `json:"all,omitempty" since:"5"`
	// Site identifies the source cluster (its State.Site), if All is set and the source has told
	// it.
	Site string `json:"site,omitempty" since:"5"`
	// Match is a regular expression for the names of streams and super streams.
	Match  string     `json:"match,omitempty"`
	Source FeedSource `json:"source"`
	// Replace lets the feed rename the older streams that have the names of its mirrors.
	Replace bool            `json:"replace,omitempty"`
	Created chunk.Timestamp `json:"created,omitempty"`
	// Promoted names the streams that were promoted. Read it with State.Released. release replaces
	// the slice, and never changes it in place.
	Promoted []string `json:"promoted,omitempty"`
	Switch   Switch   `json:"switch,omitzero" since:"5"`
	// Revision counts the changes of Source.
	Revision int `json:"revision,omitempty" since:"8"`
	// SourceVHosts are the virtual hosts of the source at its last reading, in order, if CopiesSite holds.
	SourceVHosts []string `json:"source-vhosts,omitempty" since:"11"`
}

// FeedSource says where a source is and how to log in. No answer, log or backup may show its
// Password or Key.
type FeedSource struct {
	HTTP []string `json:"http"` // URLs of its HTTP API
	// Rabbit holds the URLs of RabbitMQ's stream port. It is empty if the source is Millrace.
	Rabbit   []string `json:"rabbit,omitempty"`
	VHost    string   `json:"vhost"`
	User     string   `json:"user"`
	Password string   `json:"password"`
	// CA, Cert and Key are in PEM.
	CA   string `json:"ca,omitempty"`
	Cert string `json:"cert,omitempty"`
	Key  string `json:"key,omitempty"`
}

// Mirror marks a stream that takes no publishers, because it copies another one.
type Mirror struct {
	Since chunk.Timestamp `json:"since"` // never 0
	// Home is State.Site of the cluster whose ordinary stream it follows, maybe through other mirrors.
	Home string `json:"home,omitempty" since:"5"`
	// ConsumerDigests holds digests of the consumer names whose offsets the mirror has from its source. Other
	// names belong to its own consumers.
	ConsumerDigests string `json:"references,omitempty" since:"5"`
	// Feed may be empty, or name a feed that is gone. Read it with State.FeedOf.
	Feed string `json:"feed,omitempty"`
	Halt Halt   `json:"halt,omitzero"`
	// GapAcceptedAt, if given, is the end of the mirror at which an operator has accepted the loss of
	// messages that the source has deleted.
	GapAcceptedAt Number `json:"gap,omitzero"`
	// SteppedTo is the end of the last offsets that the mirror lacks because DeleteRecords had removed them on the source.
	SteppedTo chunk.Offset `json:"stepped-to,omitempty" since:"11"`
	// CleanBefore is the end that the mirror had before a reading of its source showed its configs. Read it with Stream.CleanBefore.
	CleanBefore chunk.Offset `json:"clean-before,omitempty" since:"11"`
	// Demoted means that the mirror was an ordinary stream, and has followed no feed since.
	Demoted bool `json:"demoted,omitempty" since:"5"`
	// Switched means that a switch has demoted it, so another site may have continued it. It then
	// serves no consumer group until it is promoted.
	Switched bool `json:"switched,omitempty" since:"5"`
}

// Promotion records where a former mirror has left its source.
type Promotion struct {
	Timeline int64        `json:"timeline,string"` // the Timeline.ID that it had as a mirror
	Next     chunk.Offset `json:"next,omitempty"`  // the end of the copy
	// AgeFrom, if set, is the time from which max-age counts at the earliest.
	AgeFrom chunk.Timestamp `json:"age-from,omitempty"`
}

// Halt says why a mirror has stopped copying. Only an operator lets it continue.
type Halt struct {
	// Overtaken means that the source has deleted messages which the mirror lacks. Otherwise the
	// source has diverged: it does not have the mirror's messages.
	Overtaken bool         `json:"overtaken,omitempty"`
	Reason    string       `json:"reason"`
	Next      chunk.Offset `json:"next"` // the end of the mirror
}

// Mirrored reports whether the stream is a mirror.
func (s *Stream) Mirrored() bool { return s.Mirror.Since != 0 }

// Halted reports whether the mirror waits for an operator.
func (m Mirror) Halted() bool { return m.Halt.Reason != "" }

// Feed looks a feed up.
func (s *State) Feed(name string) (*Feed, bool) { return s.feeds.get(name) }

// Feeds yields all feeds.
func (s *State) Feeds() iter.Seq[*Feed] { return values(s.feeds.all()) }

// HasFeeds reports whether the cluster mirrors another one.
func (s *State) HasFeeds() bool { return s.feeds.len() > 0 }

// FeedOf returns the feed that a stream follows, or nil.
func (s *State) FeedOf(stream *Stream) *Feed {
	if f, ok := s.feeds.get(stream.Mirror.Feed); ok && f.Covers(stream.VHost) {
		return f
	}
	return nil
}

// MirrorsOf returns the streams that follow a feed, by virtual host and name.
func (s *State) MirrorsOf(f *Feed) []*Stream { return slices.Collect(s.mirrorsOf(f)) }

func (s *State) mirrorsOf(f *Feed) iter.Seq[*Stream] {
	names := within(s.names, f.VHost)
	if f.All {
		names = s.names.all()
	}
	return func(yield func(*Stream) bool) {
		for _, i := range names {
			if stream, _ := s.streams.get(i); stream.Mirror.Feed == f.Name && !yield(stream) {
				return
			}
		}
	}
}

// Matcher compiles the feed's pattern.
func (f *Feed) Matcher() (*regexp.Regexp, error) {
	parsed, err := syntax.Parse(f.Match, syntax.Perl)
	if err != nil {
		return nil, refuse(ErrBadArgument, "pattern %q: %v", f.Match, err)
	}
	if PatternSize(parsed) > patternsBytesMax {
		return nil, refuse(ErrBadArgument, "a feed's pattern may have at most %d characters with its repetitions written out", patternsBytesMax)
	}
	return regexp.MustCompile(f.Match), nil // it was parsed above
}

// CreateFeed adds a feed. Package mirror then creates its mirrors.
type CreateFeed struct {
	Feed Feed `json:"feed"`
	// Adopt lets a feed with All change and delete the existing definitions, except those of Caller.
	Adopt  bool   `json:"adopt,omitempty" since:"5"`
	Caller string `json:"caller,omitempty" since:"5"`
}

func (*CreateFeed) kind() string { return "feed.create" }

func (c *CreateFeed) apply(e *edit) []Outcome {
	f := c.Feed
	if r := checkName("feed name", f.Name); r != nil {
		return singleResult(r)
	}
	if _, err := f.Matcher(); err != nil {
		return singleResult(refusalOf(err))
	}
	_, exists := e.feeds.get(f.Name)
	switch _, hosted := e.vhosts.get(f.VHost); {
	case exists:
		return singleResult(refuse(ErrFeedExists, "%q", f.Name))
	case f.All && f.VHost+f.Match+f.Source.VHost != "":
		return singleResult(refuse(ErrBadArgument, "a feed of a whole cluster takes no virtual host and no pattern"))
	case f.All && e.WholeFeed() != nil:
		return singleResult(refuse(ErrFeedExists, "%q follows a whole cluster, and only one feed may", e.WholeFeed().Name))
	case !hosted && !f.All:
		return singleResult(refuse(ErrVHostMissing, "%q", f.VHost))
	case len(f.Source.HTTP) == 0:
		return singleResult(refuse(ErrBadArgument, "a feed needs the URL of its source's HTTP API"))
	case e.feeds.len() >= FeedsMax:
		return singleResult(refuse(ErrLimit, "the cluster has %d feeds, which is the most", FeedsMax))
	}
	f.Promoted = nil
	f.SourceVHosts = nil
	if f.All {
		f.Promoted = e.inheritPromoted(c.Adopt)
	}
	if f.All && c.Adopt {
		e.adoptItems(c.Caller)
	}
	f.Created = e.at
	f.Switch = Switch{}
	e.feeds = e.feeds.put(f.Name, &f)
	return singleResult(nil)
}

// inheritPromoted returns the streams that the last feed of a whole cluster has promoted, so that the next one
// leaves them and their users alone too. A feed that adopts everything starts afresh, unless mirrors wait for it.
func (e *edit) inheritPromoted(adopts bool) []string {
	// What PromoteVHost has noted ends with its feed. It names no stream, so no later mirror would end it.
	promoted := slices.DeleteFunc(slices.Clone(e.promoted), func(name string) bool { return strings.HasSuffix(name, keySeparator) })
	e.promoted = nil
	waits := func(s *Stream) bool { return s.isCopy() && e.FeedOf(s) == nil }
	startsAfresh := adopts && !slices.ContainsFunc(slices.Collect(e.Streams()), waits)
	if startsAfresh || len(promoted) == 0 {
		return nil
	}
	return promoted
}

// SetFeedPassword changes the password with which a feed logs in.
type SetFeedPassword struct {
	Name     string          `json:"name"`
	Created  chunk.Timestamp `json:"created"` // tells the feed from a later one of its name
	Password string          `json:"password"`
}

func (*SetFeedPassword) kind() string { return "feed.password" }

func (c *SetFeedPassword) apply(e *edit) []Outcome {
	old, ok := e.feeds.get(c.Name)
	if !ok || old.Created != c.Created {
		return singleResult(refuse(ErrFeedMissing, "%q", c.Name))
	}
	if f := *old; f.Source.Password != c.Password {
		f.Source.Password = c.Password
		f.Revision++
		e.feeds = e.feeds.put(f.Name, &f)
		e.accessChanged()
	}
	return singleResult(nil)
}

// DeleteFeed ends a feed. Its mirrors stay read-only, and another feed can adopt them.
type DeleteFeed struct {
	Name string `json:"name"`
	// Promoted ends the feed as its last promotion does: the copied definitions become this cluster's own.
	Promoted bool `json:"promoted,omitempty" since:"5"`
}

func (*DeleteFeed) kind() string { return "feed.delete" }

func (c *DeleteFeed) apply(e *edit) []Outcome {
	f, ok := e.feeds.get(c.Name)
	if !ok {
		return singleResult(refuse(ErrFeedMissing, "%q", c.Name))
	}
	for _, mirror := range e.MirrorsOf(f) {
		s := *mirror
		s.Mirror = e.withFeed(s.Mirror, "")
		e.putStream(&s)
	}
	e.dropFeed(f)
	if f.All && e.Agreed() >= Release06 {
		e.promoted = f.Promoted
	}
	if c.Promoted && f.All {
		e.becomePrimary()
		e.forgetItems()
	}
	return singleResult(nil)
}

// withFeed returns what remains of a mirror's state when it gets another feed, or none.
func (e *edit) withFeed(m Mirror, feed string) Mirror {
	return Mirror{
		Since: m.Since, Feed: feed, ConsumerDigests: m.ConsumerDigests, SteppedTo: m.SteppedTo, CleanBefore: m.CleanBefore,
		Switched: m.Switched && e.Agreed() >= Release05,
	}
}

func (e *edit) dropFeed(f *Feed) { e.feeds = e.feeds.remove(f.Name) }

// MirrorStep is what a ChangeMirror does. The steps move a stream between these states:
//
//	          demote           attach            halt
//	ordinary ───────► mirror, ───────► mirror ──────────────────► halted
//	 stream           no feed          of a feed ◄─────────────── mirror
//	    ▲                │                │    resume, accept-gap    │
//	    └────────────────┴─── promote ────┴──────────────────────────┘
type MirrorStep string

// The steps. Some need the stream's epoch; see comesFromLeader.
const (
	// MirrorAttach makes a mirror without a feed follow one.
	MirrorAttach MirrorStep = "attach"
	// MirrorHalt stops a mirror, and MirrorResume lets it try again.
	MirrorHalt   MirrorStep = "halt"
	MirrorResume MirrorStep = "resume"
	// MirrorAcceptGap lets an overtaken mirror continue at the source's first message.
	MirrorAcceptGap MirrorStep = "accept-gap"
	// MirrorStepOver records that a mirror continues after records that DeleteRecords has removed.
	MirrorStepOver MirrorStep = "step-over"
	// MirrorGaps gives a mirror the offset gaps of its source.
	MirrorGaps MirrorStep = "holes"
	// MirrorPromote makes a mirror an ordinary stream. A feed ends with its last mirror.
	MirrorPromote MirrorStep = "promote"
	// MirrorDemote makes an ordinary stream a mirror without a feed. It also starts a new leader
	// epoch, which ends the sessions of the stream's publishers.
	MirrorDemote MirrorStep = "demote"
)

// comesFromLeader reports whether the stream's leader proposes the step. Such a step depends on
// where the leader's log ends, so it holds only in that leader's epoch: a later leader may have
// copied more. A late promotion, for example, would record an end and offset gaps that no longer
// fit the log. The other steps don't depend on the log, and hold under any leader.
func (step MirrorStep) comesFromLeader() bool {
	return step == MirrorHalt || step == MirrorGaps || step == MirrorPromote
}

// ChangeMirror takes one step with one stream.
type ChangeMirror struct {
	Stream chunk.Incarnation `json:"stream"`
	Step   MirrorStep        `json:"step"`
	Feed   string            `json:"feed,omitempty"`
	Epoch  chunk.Epoch       `json:"epoch,omitempty"`
	Halt   Halt              `json:"halt,omitzero"`
	// Gaps, if set, replace those of the stream. Only MirrorGaps and MirrorPromote take them.
	Gaps *chunk.Holes `json:"holes,omitempty" since:"5"`
	// LiftMaxAge sets the max-age of a promoted stream to none, before retention can use it.
	LiftMaxAge bool `json:"lift-max-age,omitempty" since:"5"`
	// DeferMaxAge makes max-age count from the promotion.
	DeferMaxAge bool `json:"defer-max-age,omitempty" since:"7"`
	// Forced marks a promotion that may lack messages of the source.
	Forced bool `json:"forced,omitempty" since:"6"`
	// Next is the end of a promoted mirror.
	Next chunk.Offset `json:"next,omitempty" since:"7"`
	// StepTo is where MirrorStepOver continues.
	StepTo chunk.Offset `json:"step-to,omitempty" since:"11"`
	// Orphaned means that the source has deleted the promoted stream. No application moves with it, so the feed
	// keeps copying the users of its virtual host.
	Orphaned bool `json:"orphaned,omitempty" since:"7"`
	// Switched marks a demotion as that of a switch.
	Switched bool `json:"switched,omitempty" since:"5"`
}

func (*ChangeMirror) kind() string { return "mirror.change" }

func (c *ChangeMirror) apply(e *edit) []Outcome {
	s, r := e.modify(c.Stream)
	if r != nil {
		return singleResult(r)
	}
	feed := e.FeedOf(s)
	if r := c.change(e, s, feed); r != nil {
		return singleResult(r)
	}
	e.putStream(s)
	if c.Step == MirrorPromote && !c.Orphaned {
		e.setSwitchedBy(s.VHost, 0)
	}
	if c.Step == MirrorPromote && feed != nil {
		e.release(*feed, s, c.Orphaned)
	}
	if c.Step == MirrorPromote && (feed == nil || feed.All) && e.WholeFeed() == nil {
		e.forgetItems()
	}
	return singleResult(nil)
}

// change applies the step to s, which follows feed, or no feed if that is nil. s is a copy that apply
// stores only if there is no refusal. So a step may change s first, and refuse afterwards.
func (c *ChangeMirror) change(e *edit, s *Stream, feed *Feed) *Refusal {
	switch {
	case c.Step == MirrorDemote: // the only step that takes an ordinary stream
		return c.demote(e, s)
	case !s.Mirrored():
		return refuse(ErrNoMirror, "%q in virtual host %q", s.Name, s.VHost)
	case c.Step.comesFromLeader() && c.Epoch != s.Epoch:
		return refuse(ErrStaleEpoch, "stream %q is at epoch %d, not %d", s.Name, s.Epoch, c.Epoch)
	case c.Step == MirrorAttach:
		return c.attach(e, s, feed)
	case c.Step == MirrorHalt && c.Halt.Reason != "": // Halted would not see a halt without a reason
		s.Mirror.Halt = c.Halt
		s.Mirror.GapAcceptedAt = Number{} // an earlier acceptance does not cover the new halt
		return nil
	case c.Step == MirrorResume:
		s.Mirror.Halt = Halt{}
		return nil
	case c.Step == MirrorAcceptGap:
		return s.acceptGap()
	case c.Step == MirrorStepOver && c.StepTo > 0:
		s.Mirror.SteppedTo = max(s.Mirror.SteppedTo, c.StepTo)
		return nil
	case c.Step == MirrorGaps && c.Gaps != nil:
		return s.setGaps(*c.Gaps)
	case c.Step == MirrorPromote:
		return c.promote(e, s)
	}
	return refuse(ErrBadArgument, "%q is no step of a mirror, or it lacks its reason", c.Step)
}

// demote makes an ordinary stream a mirror. It also accepts a mirror, so that it can be repeated.
func (c *ChangeMirror) demote(e *edit, s *Stream) *Refusal {
	if s.Restoring() {
		return refuse(ErrUnsafe, "%q is being restored", s.Name)
	}
	m := &s.Mirror
	if !s.Mirrored() {
		m.Since = max(e.at, 1)
		m.Demoted = e.Agreed() >= Release04
		s.endPublishers()
	}
	// A switch moves the publishers to another cluster, which then continues this stream's offsets.
	// A forced promotion here must know that, or it would give the same offsets out again. So a
	// switch also marks a stream that was demoted earlier, and no later demotion removes the mark.
	if c.Switched && m.Demoted {
		m.Switched = true
	}
	return nil
}

// attach makes a mirror follow c.Feed, unless it follows a feed already.
func (c *ChangeMirror) attach(e *edit, s *Stream, present *Feed) *Refusal {
	s.Mirror = e.withFeed(s.Mirror, c.Feed) // first, so that FeedOf looks the new feed up
	switch {
	case e.FeedOf(s) == nil:
		return refuse(ErrFeedMissing, "%q in virtual host %q", c.Feed, s.VHost)
	case present != nil:
		return refuse(ErrNameTaken, "%q follows feed %q", s.Name, present.Name)
	}
	return nil
}

// acceptGap ends the halt of a mirror whose source has deleted messages before they were copied. The
// acceptance names the mirror's present end, so it permits one gap there and none later.
func (s *Stream) acceptGap() *Refusal {
	m := &s.Mirror
	if !m.Halt.Overtaken {
		return refuse(ErrUnsafe, "%q is not overtaken, so it has no gap to accept", s.Name)
	}
	m.GapAcceptedAt = Given(int64(min(m.Halt.Next, chunk.CopiedOffsetMax)))
	m.Halt = Halt{}
	return nil
}

// promote makes a mirror an ordinary stream.
//
// A mirror shares its source's timeline, the id by which clients know that their positions are still
// valid. A forced promotion may lack messages of the source, so it forks a new timeline. The fork
// must follow two other changes. Promotion has to record the old timeline, by which a feed
// recognizes the source later. And Mirror has to be cleared, because fork does nothing to a stream
// that still copies a source.
func (c *ChangeMirror) promote(e *edit, s *Stream) *Refusal {
	hasCopied := !s.Mirror.Demoted // otherwise the promotion only undoes a demotion
	if hasCopied && e.Agreed() >= Release06 {
		s.Promotion = Promotion{Timeline: s.Timeline().ID, Next: c.Next}
	}
	if c.DeferMaxAge {
		s.Promotion.AgeFrom = e.at
	}
	s.Mirror = Mirror{}
	if c.Forced {
		e.fork(s)
	}
	if c.LiftMaxAge {
		*s = *s.With(RetentionChange{MaxAge: new("")})
	}
	if c.Gaps != nil {
		return s.setGaps(*c.Gaps)
	}
	return nil
}

// release records that a feed's mirror was promoted.
func (e *edit) release(f Feed, promoted *Stream, orphaned bool) {
	for range e.mirrorsOf(&f) {
		if !orphaned {
			f.Promoted = append(slices.Clip(f.Promoted), f.promotedName(promoted.VHost, promoted.Name))
			e.feeds = e.feeds.put(f.Name, &f)
		}
		return
	}
	e.dropFeed(&f)
	if f.All {
		e.becomePrimary()
	}
}

// RenameStream frees a stream's name for a mirror. It is a deletion and an undelete in one step, so
// no crash can leave the stream deleted. From Release07 on, NewStream.Replaces takes its place.
type RenameStream struct {
	Stream chunk.Incarnation `json:"stream"`
	From   string            `json:"from"`
	To     string            `json:"to"`
}

func (*RenameStream) kind() string { return "stream.rename" }

func (c *RenameStream) apply(e *edit) []Outcome {
	s, ok := e.streams.get(c.Stream)
	if !ok || s.Name != c.From {
		return singleResult(refuse(ErrStreamMissing, "%q", c.From))
	}
	before := *e
	e.dropStream(s)
	r := e.revive(&Deleted{Stream: s}, c.To, "")
	if r == nil {
		r = e.checkRenamed(s)
	}
	if r != nil {
		*e = before
	}
	return singleResult(r)
}

// mirrorSince returns the Mirror of a new stream.
func (e *edit) mirrorSince(n *NewStream) (m Mirror) {
	if n.Mirror {
		m.Since = cmp.Or(e.at, 1)
	}
	return m
}
