package catalog

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/segstore/chunk"
)

// Covers reports whether the feed may have mirrors in a virtual host. A feed names a source
// cluster, and the streams of it that this cluster mirrors.
func (f *Feed) Covers(vhost string) bool { return f.All || f.VHost == vhost }

// SourceVHost returns the source's name for a virtual host of this cluster.
func (f *Feed) SourceVHost(vhost string) string {
	if vhost == f.VHost {
		return f.Source.VHost
	}
	return vhost
}

// Taker returns a predicate for the streams that the feed would mirror by their own names.
func (f *Feed) Taker() func(vhost, name string) bool {
	matcher, err := f.Matcher()
	return func(vhost, name string) bool {
		return err == nil && f.Covers(vhost) && matcher.MatchString(name) && !f.hasPromoted(vhost, name)
	}
}

func (f *Feed) hasPromoted(vhost, name string) bool {
	return f.Covers(vhost) && slices.Contains(f.Promoted, f.promotedName(vhost, name))
}

// Released reports whether a stream of a feed was promoted from a mirror to an ordinary
// stream. The feed leaves it alone while it exists, and copies it again after its deletion.
func (s *State) Released(f *Feed, vhost, name string) bool {
	return s.hasOwnStream(vhost, name) && f.hasPromoted(vhost, name)
}

// hasOwnStream reports whether a stream exists, and is no copy of another one.
func (s *State) hasOwnStream(vhost, name string) bool {
	stream, ok := s.Stream(vhost, name)
	return ok && !stream.isCopy()
}

func (s *Stream) isCopy() bool { return s.Mirrored() && !s.Mirror.Demoted }

// PromotedVHosts returns the virtual hosts in which a feed of a whole cluster has released streams.
func (s *State) PromotedVHosts(f *Feed) (vhosts []string) {
	for _, promoted := range f.Promoted {
		if vhost, name, _ := strings.Cut(promoted, keySeparator); s.hasOwnStream(vhost, name) {
			vhosts = append(vhosts, vhost)
		}
	}
	slices.Sort(vhosts)
	return slices.Compact(vhosts)
}

func (f *Feed) promotedName(vhost, name string) string {
	if f.All {
		return key(vhost, name)
	}
	return name
}

// WholeFeed returns the feed that follows a whole cluster, or nil. Two would undo each other's users.
func (s *State) WholeFeed() *Feed {
	for f := range s.Feeds() {
		if f.All {
			return f
		}
	}
	return nil
}

// Site returns a name by which other clusters know this one. The id alone is not enough, because the
// certificates of two sites may give them the same.
func (s *State) Site(clusterID string) string {
	var oldest chunk.Timestamp
	for v := range s.VHosts() {
		if oldest == 0 || v.Created < oldest {
			oldest = v.Created
		}
	}
	return clusterID + "@" + strconv.FormatInt(int64(oldest), 10)
}

// Capped names the limits of a mirror that an operator policy has lowered below those of its
// source. Only limits that are set on the stream itself count, because the feed sets the source's
// limit there whenever the local policies would give a different one.
func (s *Stream) Capped() LimitSet {
	r := s.Retention()
	set := s.setLimits()
	return LimitSet{
		MaxLengthBytes: set.MaxLengthBytes && r.BytesFrom.Kind == ByOperatorPolicy,
		MaxAge:         set.MaxAge && r.AgeFrom.Kind == ByOperatorPolicy,
	}
}

// ConsumerDigestsBytesMax bounds Mirror.ConsumerDigests.
const ConsumerDigestsBytesMax = 8 << 10

// FollowSource records what a feed has learned about the source of a mirror. It refuses an ordinary
// stream, so it can't undo what a promotion has set. A nil field changes nothing.
type FollowSource struct {
	Stream          chunk.Incarnation `json:"stream"`
	Limits          *RetentionChange  `json:"limits,omitempty"`
	Home            *string           `json:"home,omitempty"`
	ConsumerDigests *string           `json:"references,omitempty"`
	Timeline        *Timeline         `json:"timeline,omitempty" since:"6"`
	Kafka           *KafkaConfigs     `json:"kafka,omitempty" since:"10"`
	// Compression is the source's compression.type in force, or "" if it has none.
	Compression *string `json:"compression.type,omitempty" since:"10"`
	// Packing is the source's. It counts only with Compression.
	Packing Packing `json:"packing,omitzero" since:"11"`
	// Cleaning says whether the source is cleaned.
	Cleaning *bool `json:"cleaning,omitempty" since:"11"`
}

func (*FollowSource) kind() string { return "mirror.follow" }

func (c *FollowSource) apply(e *edit) []Outcome {
	s, r := e.modify(c.Stream)
	if r != nil {
		return singleResult(r)
	}
	if !s.Mirrored() {
		return singleResult(refuse(ErrNoMirror, "%q in virtual host %q", s.Name, s.VHost))
	}
	assign(&s.LaterTimeline, c.Timeline)
	assign(&s.Mirror.Home, c.Home)
	assign(&s.Mirror.ConsumerDigests, c.ConsumerDigests)
	if len(s.Mirror.Home)+len(s.Mirror.ConsumerDigests) > ConsumerDigestsBytesMax+2*maxNameBytes {
		return singleResult(refuse(ErrLimit, "the notes on the source of %q are too long", s.Name))
	}
	if c.Kafka != nil {
		if r := c.Kafka.check(); r != nil {
			return singleResult(r)
		}
		s.Kafka = *c.Kafka
		s.Mirror.CleanBefore = 0 // it held for the old configs
	}
	assign(&s.Cleaning, c.Cleaning)
	s.Cleaning = s.Cleaning && s.IsCompact()
	if c.Compression != nil {
		if r := cmp.Or(checkDerivedCompression(*c.Compression), c.Packing.check()); r != nil {
			return singleResult(r)
		}
		s = s.PackingLike(*c.Compression, c.Packing)
	}
	if c.Limits != nil {
		set := SetRetention{VHost: s.VHost, Name: s.Name, Incarnation: s.Incarnation, Change: *c.Limits}
		if r := set.apply(e)[0].Refusal; r != nil {
			return singleResult(r)
		}
		s = s.With(*c.Limits)
	}
	e.putStream(s)
	return singleResult(nil)
}
