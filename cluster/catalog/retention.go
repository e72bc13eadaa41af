package catalog

import (
	"cmp"
	"math"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
)

// RetentionChange changes some retention limits of a stream. The other limits stay, so two
// operators who change different ones don't undo each other's work. The values are
// absolute, so a retry changes nothing.
type RetentionChange struct {
	// MaxLengthBytes, if not nil, is the new bound; 0 lifts it.
	MaxLengthBytes *int64 `json:"max-length-bytes,omitempty"`
	// MaxAge, if not nil, is the new bound; "" lifts it.
	MaxAge *string `json:"max-age,omitempty"`
	// Unset names the limits that follow the policies and the declared arguments again.
	Unset LimitSet `json:"unset,omitzero" since:"4"`
}

// LimitSet names some of the two retention limits.
type LimitSet struct {
	MaxLengthBytes bool `json:"max-length-bytes,omitempty"`
	MaxAge         bool `json:"max-age,omitempty"`
}

// Default is the value that takes back a limit which was set on a stream.
const Default = "default"

// ParseRetention reads a change as operators give it: by the keys of a create,
// with "" for no bound, or Default. Other arguments are fixed at a stream's creation, and
// asking for them is an ErrBadArgument.
func ParseRetention(given map[string]string) (RetentionChange, error) {
	var c RetentionChange
	var keys []string
	for key := range given { // order-free: sorted below
		keys = append(keys, key)
	}
	slices.Sort(keys) // the first wrong one is the same each time
	for _, key := range keys {
		var a Arguments
		var r *Refusal
		switch text := given[key]; key {
		case keyMaxLengthBytes:
			c.Unset.MaxLengthBytes = text == Default
			if text == Default {
				continue
			}
			if text != "" {
				r = integerParser(&a.MaxLengthBytes, 1, math.MaxInt64)(key, text)
			}
			c.MaxLengthBytes = &a.MaxLengthBytes.Value
		case keyMaxAge:
			c.Unset.MaxAge = text == Default
			if text == Default {
				continue
			}
			if text != "" {
				r = a.parseMaxAge(key, text)
			}
			c.MaxAge = &a.MaxAge
		case keySegmentBytes, keyInitialClusterSize, keyLeaderLocator, keyFilterBytes, keyInitialOffset:
			r = refuse(ErrBadArgument, "%s is fixed when a stream is created; only %s and %s can be changed", key, keyMaxLengthBytes, keyMaxAge)
		case KeyCompression:
			r = refuse(ErrBadArgument, "%s is not a retention limit; a policy or the topic's Kafka configs change it", key)
		default:
			r = refuse(ErrBadArgument, "%q is not a retention limit; the limits are %s and %s", key, keyMaxLengthBytes, keyMaxAge)
		}
		if r != nil {
			return RetentionChange{}, r
		}
	}
	return c, nil
}

// Map returns the limits that the change sets, as ParseRetention reads them.
func (c RetentionChange) Map() map[string]string {
	limits := map[string]string{}
	all := c.In(Arguments{}).Map()
	if c.MaxLengthBytes != nil {
		limits[keyMaxLengthBytes] = all[keyMaxLengthBytes]
	}
	if c.MaxAge != nil {
		limits[keyMaxAge] = all[keyMaxAge]
	}
	return limits
}

// In returns the arguments with the limits that the change sets.
func (c RetentionChange) In(a Arguments) Arguments {
	if c.MaxLengthBytes != nil {
		a.MaxLengthBytes = Number{Value: *c.MaxLengthBytes, Given: *c.MaxLengthBytes != 0}
	}
	if c.MaxAge != nil {
		a.MaxAge = *c.MaxAge
	}
	return a
}

// AsDeclared returns the arguments that the stream was created with.
func (s *Stream) AsDeclared() Arguments { return *cmp.Or(s.Declared, &s.Arguments) }

// setLimits names the limits that were set on the stream. Before Release03, only a difference
// from the declared arguments recorded that.
func (s *Stream) setLimits() LimitSet {
	declared := s.AsDeclared()
	return LimitSet{
		MaxLengthBytes: s.Set.MaxLengthBytes || s.Arguments.MaxLengthBytes != declared.MaxLengthBytes,
		MaxAge:         s.Set.MaxAge || s.Arguments.MaxAge != declared.MaxAge,
	}
}

// Setting returns the change that gives a stream with the declared arguments the limits that
// were set on this one.
func (s *Stream) Setting() (c RetentionChange) {
	set := s.setLimits()
	if set.MaxLengthBytes {
		c.MaxLengthBytes = new(s.Arguments.MaxLengthBytes.Value)
	}
	if set.MaxAge {
		c.MaxAge = new(s.Arguments.MaxAge)
	}
	return c
}

// With returns a copy of the stream with the change made.
func (s Stream) With(c RetentionChange) *Stream {
	declared := s.AsDeclared()
	set := s.setLimits()
	set.MaxLengthBytes = (set.MaxLengthBytes || c.MaxLengthBytes != nil) && !c.Unset.MaxLengthBytes
	set.MaxAge = (set.MaxAge || c.MaxAge != nil) && !c.Unset.MaxAge
	s.Arguments = c.In(s.Arguments)
	s.Declared = nil
	if !set.MaxLengthBytes {
		s.Arguments.MaxLengthBytes = declared.MaxLengthBytes
	}
	if !set.MaxAge {
		s.Arguments.MaxAge = declared.MaxAge
	}
	if s.Arguments != declared {
		s.Declared = &declared
	}
	s.Set = set
	s.KeptLimits.MaxLengthBytes = s.KeptLimits.MaxLengthBytes && set.MaxLengthBytes && c.MaxLengthBytes == nil
	s.KeptLimits.MaxAge = s.KeptLimits.MaxAge && set.MaxAge && c.MaxAge == nil
	return &s
}

// KeepingDeclared returns the change that sets each declared limit which the stream's policy has lowered.
func (s *Stream) KeepingDeclared() RetentionChange {
	declared := Retention{MaxLengthBytes: s.AsDeclared().MaxLengthBytes.Value, MaxAge: s.AsDeclared().MaxAge}
	c := Retention{MaxLengthBytes: s.Policy.MaxLengthBytes, MaxAge: s.Policy.MaxAge}.restoring(declared)
	if declared.MaxLengthBytes == 0 {
		c.MaxLengthBytes = nil
	}
	if declared.MaxAge == "" {
		c.MaxAge = nil
	}
	return c
}

// SetRetention changes the retention of a stream that exists. The incarnation,
// which the proposer looked up, keeps a late repetition from changing a later
// stream of the name.
type SetRetention struct {
	VHost       string            `json:"vhost"`
	Name        string            `json:"name"`
	Incarnation chunk.Incarnation `json:"incarnation"`
	Change      RetentionChange   `json:"change"`
}

func (*SetRetention) kind() string { return "stream.retention" }

func (c *SetRetention) apply(e *edit) []Outcome {
	if old, ok := e.Stream(c.VHost, c.Name); !ok || old.Incarnation != c.Incarnation {
		return singleResult(refuse(ErrStreamMissing, "%q in virtual host %q", c.Name, c.VHost))
	}
	stream, r := e.modify(c.Incarnation)
	if r != nil {
		return singleResult(r)
	}
	// The proposer should have checked the values, but it may run another release.
	if n := c.Change.MaxLengthBytes; n != nil && *n < 0 {
		return singleResult(refuse(ErrBadArgument, "%s is %d, but must be at least 1, or 0 for no bound", keyMaxLengthBytes, *n))
	}
	if age := c.Change.MaxAge; age != nil && *age != "" {
		if r := new(Arguments).parseMaxAge(keyMaxAge, *age); r != nil {
			return singleResult(r)
		}
	}
	after := stream.With(c.Change)
	if e.Agreed() < Release03 {
		after.Set = LimitSet{}
	}
	if after.Arguments != stream.Arguments || after.setLimits() != stream.setLimits() || after.KeptLimits != stream.KeptLimits {
		e.putStream(after)
	}
	return singleResult(nil)
}

// Agrees tells whether a create with the arguments asks for the stream that is
// there: as it is now, or as it was created. A client that declares its stream
// at each start must not fail because an operator has changed a limit.
func (s *Stream) Agrees(a Arguments) bool {
	a.Others = s.Arguments.Others
	a.Preset = s.Arguments.Preset
	a.Compression = s.Arguments.Compression
	if !s.Arguments.InitialOffset.Given { // streams from release 0.2 or from RabbitMQ's files have no record of it
		a.InitialOffset = Number{}
	}
	return a == s.Arguments || a == s.AsDeclared()
}

// Redeclared returns the arguments of a client's declaration as Agrees should see them. RabbitMQ does not
// compare the filter size, which only decides how many chunks a filter lets through needlessly.
func (s *Stream) Redeclared(a Arguments) Arguments {
	a.FilterBytes = s.Arguments.FilterBytes
	a.Compression = s.Arguments.Compression
	return a
}

// Trim names the oldest messages of a stream, which an operator has deleted. retention.Trim
// explains why it needs both fields.
type Trim struct {
	Before chunk.Offset    `json:"before"` // the first offset that stays
	Newest chunk.Timestamp `json:"newest"` // of the last message that goes
}

// exceeds reports whether a trim goes further than another.
func (t Trim) exceeds(other Trim) bool {
	return cmp.Or(cmp.Compare(t.Newest, other.Newest), cmp.Compare(t.Before, other.Before)) > 0
}

// TrimStream records a trim, unless the stream has one that goes further.
type TrimStream struct {
	Stream chunk.Incarnation `json:"stream"`
	Trim   Trim              `json:"trim"`
}

func (*TrimStream) kind() string { return "stream.trim" }

func (c *TrimStream) apply(e *edit) []Outcome {
	s, r := e.modify(c.Stream)
	switch {
	case r != nil:
		return singleResult(r)
	case c.Trim.Before == 0:
		return singleResult(refuse(ErrBadArgument, "no message lies before offset 0"))
	case c.Trim.exceeds(s.Trim):
		s.Trim = c.Trim
		e.putStream(s)
	}
	return singleResult(nil)
}
