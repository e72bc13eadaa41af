package catalog

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
)

// Retention is the limits that are in force for a stream, and where each comes from.
type Retention struct {
	MaxLengthBytes     int64  // 0 is no limit
	MaxAge             string // "" is no limit
	BytesFrom, AgeFrom Source
	// BytesFloor means that the stream keeps at least MaxLengthBytes, as Kafka does with retention.bytes. Any other size
	// limit is a ceiling, because people size their disks by it.
	BytesFloor bool
}

// Source says where a limit comes from.
type Source struct {
	Kind   SourceKind `json:"kind"`
	Policy string     `json:"policy,omitempty"`
	// Kafka is set with ByArgument if the topic's Kafka configs give the limit, or have lifted the declared one.
	Kafka bool `json:"kafka,omitempty"`
}

// SourceKind is a way to give a stream a limit.
type SourceKind string

// The sources of a limit, from the lowest precedence to the highest.
const (
	ByArgument       SourceKind = "argument"
	ByPolicy         SourceKind = "policy"
	BySetting        SourceKind = "set"
	ByOperatorPolicy SourceKind = "operator policy"
)

// The sources of a Stream.DefaultCompression, and never those of a limit.
const (
	ByDefault SourceKind = "default"
	ByCopy    SourceKind = "copy"
)

func (s Source) String() string {
	switch {
	case s.Kafka:
		return "by its Kafka configs"
	case s.Kind == ByArgument:
		return "as declared"
	case s.Kind == BySetting:
		return "set on the stream"
	case s.Kind == ByDefault:
		return "by default"
	case s.Kind == ByCopy:
		return "as on the stream that it was copied from"
	}
	return fmt.Sprintf("by %s %q", s.Kind, s.Policy)
}

// Retention decides the stream's limits, each by itself. The first of these wins:
//
//  1. a limit that was set on the stream
//  2. the topic's config, even if it is -1
//  3. the policy
//  4. the declared argument, unless the topic has configs
//
// An operator policy caps the first three. As in RabbitMQ, it replaces the declared argument even if that is lower.
// No policy limits a compact topic. Without ConfigsFirst, the topic's config counts as the declared argument.
func (s *Stream) Retention() (r Retention) {
	if s.IsCompact() {
		return s.compactRetention()
	}
	set := s.setLimits()
	length := s.Arguments.MaxLengthBytes.Value
	if s.Kafka.Text != "" && !set.MaxLengthBytes {
		length = s.Kafka.MaxLengthBytes
	}
	age := s.Arguments.MaxAge
	if s.Kafka.Text != "" && !set.MaxAge {
		age = s.Kafka.MaxAge
	}
	configured := s.configuredLimits()
	r.MaxLengthBytes, r.BytesFrom = decide(s, ownSource(set.MaxLengthBytes, configured.MaxLengthBytes), length, s.Policy.MaxLengthBytes, s.OperatorPolicy.MaxLengthBytes, lower)
	r.MaxAge, r.AgeFrom = decide(s, ownSource(set.MaxAge, configured.MaxAge), age, s.Policy.MaxAge, s.OperatorPolicy.MaxAge, lowerAge)
	r.BytesFloor = r.BytesFrom.Kafka && r.MaxLengthBytes > 0 && !cutsFloor(s.OperatorPolicy.MaxLengthBytes, r.MaxLengthBytes)
	if r.BytesFrom == declaredSource {
		r.BytesFrom.Kafka = length != s.Arguments.MaxLengthBytes.Value
	}
	if r.AgeFrom == declaredSource && age != s.Arguments.MaxAge {
		r.AgeFrom.Kafka = lowerAge(age, s.Arguments.MaxAge) || lowerAge(s.Arguments.MaxAge, age)
	}
	return r
}

var declaredSource = Source{Kind: ByArgument}

// ownSource says where a stream has a limit from, before any policy.
func ownSource(set, configured bool) Source {
	if set {
		return Source{Kind: BySetting}
	}
	return Source{Kind: ByArgument, Kafka: configured}
}

// decide applies the policies to one limit of the stream.
func decide[T comparable](s *Stream, from Source, limit, policy, operator T, lower func(a, b T) bool) (T, Source) {
	var none T
	if policy != none && from == declaredSource {
		limit = policy
		from = Source{Kind: ByPolicy, Policy: s.Policy.Name}
	}
	replaces := from == declaredSource || lower(operator, limit)
	if operator != none && replaces {
		return operator, Source{Kind: ByOperatorPolicy, Policy: s.OperatorPolicy.Name}
	}
	return limit, from
}

// cutsFloor reports whether a ceiling, which may be 0 for none, is too low for a floor. A stream exceeds its floor by up to
// one retention unit, which is a quarter of it.
func cutsFloor(ceiling, floor int64) bool { return ceiling > 0 && ceiling-floor < floor/4 }

// lower compares two limits, of which 0 is none.
func lower(a, b int64) bool { return a > 0 && (b == 0 || a < b) }

func lowerAge(a, b string) bool {
	x, _ := ParseAge(a)
	y, _ := ParseAge(b)
	return lower(x, y)
}

// InForce returns the stream's arguments with its Preset, the limits of its Retention, and its Compression.
func (s *Stream) InForce() Arguments {
	r := s.Retention()
	a := s.Arguments.filled()
	a.Compression, _ = s.Compression()
	return RetentionChange{MaxLengthBytes: &r.MaxLengthBytes, MaxAge: &r.MaxAge}.In(a)
}

// Sources returns the sources of the limits that are not as declared, by the keys of their arguments.
func (r Retention) Sources() map[string]Source {
	sources := map[string]Source{}
	if r.BytesFrom.Kind != ByArgument || r.BytesFrom.Kafka {
		sources[keyMaxLengthBytes] = r.BytesFrom
	}
	if r.AgeFrom.Kind != ByArgument || r.AgeFrom.Kafka {
		sources[keyMaxAge] = r.AgeFrom
	}
	return sources
}

// LoweredLimits describes the limits that are new or lower than before, with their sources. It returns ""
// if the stream keeps all that it kept.
func (r Retention) LoweredLimits(before Retention) string {
	var loweredLimits []string
	if lowerAge(r.MaxAge, before.MaxAge) {
		loweredLimits = append(loweredLimits, fmt.Sprintf("%s %s %s (was %s)", keyMaxAge, r.MaxAge, r.AgeFrom, cmp.Or(before.MaxAge, "none")))
	}
	if lower(r.MaxLengthBytes, before.MaxLengthBytes) {
		was := "none"
		if before.MaxLengthBytes > 0 {
			was = strconv.FormatInt(before.MaxLengthBytes, 10)
		}
		loweredLimits = append(loweredLimits, fmt.Sprintf("%s %d %s (was %s)", keyMaxLengthBytes, r.MaxLengthBytes, r.BytesFrom, was))
	} else if before.BytesFloor && !r.BytesFloor && cutsFloor(r.MaxLengthBytes, before.MaxLengthBytes) {
		loweredLimits = append(loweredLimits, fmt.Sprintf("%s of at most %d (was at least %d)", keyMaxLengthBytes, r.MaxLengthBytes, before.MaxLengthBytes))
	}
	return strings.Join(loweredLimits, " and ")
}
