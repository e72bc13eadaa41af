package catalog

import "github.com/millrace/millrace/segstore/chunk"

// CleanBefore returns the offset at which a mirror's cleaners must stop, or nil for a stream that has only its own messages.
// A mirror gets messages sooner than configs, so the later ones may be from a time when its source was no longer compact.
func (s *Stream) CleanBefore() *chunk.Offset {
	if !s.Cleaned() || !s.isCopy() {
		return nil
	}
	return new(s.Mirror.CleanBefore)
}

// WaitsForFeed reports whether CleanBefore decides HorizonMax, because the bucket, if any, is as far.
func (s *Stream) WaitsForFeed() bool {
	before := s.CleanBefore()
	return before != nil && (!s.Saved() || *before <= s.Stored.Next)
}

// CleanMirrors raises Mirror.CleanBefore of many streams. It passes over those that are no longer cleaned mirrors.
type CleanMirrors struct {
	Mirrors []CleanMirror `json:"mirrors"`
}

// CleanMirror is one mirror of CleanMirrors.
type CleanMirror struct {
	Stream chunk.Incarnation `json:"stream"`
	Before chunk.Offset      `json:"before"`
}

func (*CleanMirrors) kind() string { return "mirror.clean" }

func (c *CleanMirrors) apply(e *edit) []Outcome {
	for _, m := range c.Mirrors {
		if s, r := e.modify(m.Stream); r == nil && s.CleanBefore() != nil {
			s.Mirror.CleanBefore = max(s.Mirror.CleanBefore, m.Before)
			e.putStream(s)
		}
	}
	return singleResult(nil)
}
