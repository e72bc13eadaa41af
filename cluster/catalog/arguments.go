package catalog

import (
	"encoding/json"
	"math"
	"slices"
	"strconv"

	"github.com/millrace/millrace/segstore/chunk"
)

// The keys of stream arguments as clients send them. Others have no effect.
const (
	keyMaxLengthBytes     = "max-length-bytes"
	keyMaxAge             = "max-age"
	keySegmentBytes       = "stream-max-segment-size-bytes"
	keyInitialClusterSize = "initial-cluster-size"
	keyLeaderLocator      = "queue-leader-locator"
	keyFilterBytes        = "stream-filter-size-bytes"
	keyInitialOffset      = "stream-initial-offset"
)

// IsArgument reports whether a key names an argument that has an effect.
func IsArgument(key string) bool {
	return slices.Contains(presetKeys, key) || key == keyMaxLengthBytes || key == keyMaxAge || key == keyInitialOffset || key == KeyCompression
}

// Defaults and bounds of stream arguments.
const (
	DefaultSegmentBytes = 500_000_000
	MaxSegmentBytes     = 3_000_000_000
	MinSegmentBytes     = 64 << 10 // smaller values are kept and act as this

	DefaultFilterBytes = 16
	MaxFilterBytes     = 255
)

// Number is an integer that may be absent. Absent is not the default value:
// two creates agree only if both gave the same keys.
type Number struct {
	Value int64
	Given bool
}

// Given returns a Number that is present.
func Given(v int64) Number { return Number{Value: v, Given: true} }

// IsZero tells encoding/json that an absent number is left out.
func (n Number) IsZero() bool { return !n.Given }

// MarshalJSON writes a plain number.
func (n Number) MarshalJSON() ([]byte, error) {
	if !n.Given {
		return []byte("null"), nil
	}
	return strconv.AppendInt(nil, n.Value, 10), nil
}

// UnmarshalJSON reads a plain number, or null for an absent one.
func (n *Number) UnmarshalJSON(b []byte) error {
	var v *int64
	if err := json.Unmarshal(b, &v); err != nil {
		return err
	}
	*n = Number{}
	if v != nil {
		*n = Given(*v)
	}
	return nil
}

// Arguments are what the creator of a stream asked for, as given: numbers as
// numbers, texts as texts. Values compare with ==. The zero value asks for nothing.
type Arguments struct {
	MaxLengthBytes     Number `json:"max-length-bytes,omitzero"`
	MaxAge             string `json:"max-age,omitempty"` // "" is absent
	SegmentBytes       Number `json:"stream-max-segment-size-bytes,omitzero"`
	InitialClusterSize Number `json:"initial-cluster-size,omitzero"`
	LeaderLocator      string `json:"queue-leader-locator,omitempty"` // "" is absent
	FilterBytes        Number `json:"stream-filter-size-bytes,omitzero"`
	// InitialOffset is the offset of the first message.
	InitialOffset Number `json:"stream-initial-offset,omitzero" since:"4"`
	// Compression is the value of KeyCompression. Two creates agree even if they differ in it.
	Compression string `json:"compression.type,omitempty" since:"10"`
	// Others is a JSON object with the arguments that have no effect. Two creates agree even if
	// they differ in these, because release 0.2 has dropped them.
	Others string `json:"others,omitempty" since:"4"`
	// Preset holds the defaults that a policy gave the new stream. It is no part of the declaration, so
	// Map leaves it out. The methods for single values use it.
	Preset Preset `json:"preset,omitzero" since:"5"`
}

// ParseArguments reads the arguments of a create. A bad value is an
// ErrBadArgument that names the key and the values it may have; the first one
// in the order of the struct is reported. Unknown keys are left to OthersIn,
// and so is a bad value of KeyCompression.
func ParseArguments(given map[string]string) (Arguments, error) {
	a := Arguments{Compression: compressionOf(given[KeyCompression])}
	for _, p := range []struct {
		key   string
		parse func(key, text string) *Refusal
	}{
		{keyMaxLengthBytes, integerParser(&a.MaxLengthBytes, 1, math.MaxInt64)},
		{keyMaxAge, a.parseMaxAge},
		{keySegmentBytes, integerParser(&a.SegmentBytes, 1, MaxSegmentBytes)},
		{keyInitialClusterSize, integerParser(&a.InitialClusterSize, 1, math.MaxInt64)},
		{keyLeaderLocator, a.parseLocator},
		{keyFilterBytes, integerParser(&a.FilterBytes, DefaultFilterBytes, MaxFilterBytes)},
		{keyInitialOffset, integerParser(&a.InitialOffset, 0, int64(chunk.ContentOffsetMax))},
	} {
		text, ok := given[p.key]
		if !ok {
			continue
		}
		if r := p.parse(p.key, text); r != nil {
			return Arguments{}, r
		}
	}
	return a, nil
}

// Map returns the arguments that have an effect, as a client would give them.
func (a Arguments) Map() map[string]string {
	m := make(map[string]string)
	for _, p := range []struct {
		key string
		n   Number
	}{
		{keyMaxLengthBytes, a.MaxLengthBytes},
		{keySegmentBytes, a.SegmentBytes},
		{keyInitialClusterSize, a.InitialClusterSize},
		{keyFilterBytes, a.FilterBytes},
		{keyInitialOffset, a.InitialOffset},
	} {
		if p.n.Given {
			m[p.key] = strconv.FormatInt(p.n.Value, 10)
		}
	}
	if a.MaxAge != "" {
		m[keyMaxAge] = a.MaxAge
	}
	if a.LeaderLocator != "" {
		m[keyLeaderLocator] = a.LeaderLocator
	}
	if a.Compression != "" {
		m[KeyCompression] = a.Compression
	}
	return m
}

// MaxLength returns the retention limit on user bytes; ok is false if there is none.
func (a Arguments) MaxLength() (bytes int64, ok bool) {
	return a.MaxLengthBytes.Value, a.MaxLengthBytes.Given
}

// MaxAgeSeconds returns the retention limit on a message's age; ok is false if there is
// none.
func (a Arguments) MaxAgeSeconds() (seconds int64, ok bool) {
	return ParseAge(a.MaxAge)
}

// SegmentSize returns the size in user bytes at which a segment rolls.
func (a Arguments) SegmentSize() int64 {
	if n := a.filled().SegmentBytes; n.Given {
		return max(n.Value, MinSegmentBytes)
	}
	return DefaultSegmentBytes
}

// FilterSize returns the size in bytes of a chunk's filter.
func (a Arguments) FilterSize() int {
	if n := a.filled().FilterBytes; n.Given {
		return int(n.Value)
	}
	return DefaultFilterBytes
}

// Locator says where a new stream's leader goes.
type Locator int

const (
	// ClientLocal: on the node that the creating client is connected to.
	ClientLocal Locator = iota
	// Balanced: on the replica's node that has the fewest leaders.
	Balanced
)

func (l Locator) String() string {
	if l == Balanced {
		return "balanced"
	}
	return "client-local"
}

// Locator returns the rule for placing the stream's first leader. Partitions of super streams
// default to Balanced, which the create of a super stream says explicitly.
func (a Arguments) Locator() Locator {
	switch a.filled().LeaderLocator {
	case "", "client-local":
		return ClientLocal
	}
	return Balanced
}

// integerParser returns a parser of an integer within [low, high]. If there is no upper bound, it takes
// any uint64, because clients send the largest one for "no limit".
func integerParser(n *Number, low, high int64) func(key, text string) *Refusal {
	return func(key, text string) *Refusal {
		v, err := strconv.ParseInt(text, 10, 64)
		if unsigned, failure := strconv.ParseUint(text, 10, 64); failure == nil {
			v = int64(min(unsigned, math.MaxInt64))
			err = nil
		}
		if err == nil && low <= v && v <= high {
			*n = Given(v)
			return nil
		}
		if high == math.MaxInt64 {
			return refuse(ErrBadArgument, "%s is %q, but must be a whole number of at least %d", key, text, low)
		}
		return refuse(ErrBadArgument, "%s is %q, but must be a whole number from %d to %d", key, text, low, high)
	}
}

func (a *Arguments) parseMaxAge(key, text string) *Refusal {
	if _, ok := ParseAge(text); !ok {
		return refuse(ErrBadArgument,
			"%s is %q, but must be a whole number above 0 and a unit, one of Y M D h m s (like 7D or 12h)", key, text)
	}
	a.MaxAge = text
	return nil
}

func (a *Arguments) parseLocator(key, text string) *Refusal {
	switch text {
	case "client-local", "balanced", "random", "least-leaders", "min-masters":
		a.LeaderLocator = text
		return nil
	}
	return refuse(ErrBadArgument,
		"%s is %q, but must be client-local or balanced (or one of the older names of balanced: random, least-leaders, min-masters)",
		key, text)
}

// ParseAge reads a whole number above zero and its unit. The bound is that the
// age in milliseconds fits a timestamp.
func ParseAge(text string) (seconds int64, ok bool) {
	if text == "" || text[0] < '0' || text[0] > '9' {
		return 0, false
	}
	n, err := strconv.ParseInt(text[:len(text)-1], 10, 64)
	if err != nil || n <= 0 {
		return 0, false
	}
	unit := int64(0)
	switch text[len(text)-1] {
	case 'Y':
		unit = 365 * 86_400
	case 'M':
		unit = 30 * 86_400
	case 'D':
		unit = 86_400
	case 'h':
		unit = 3_600
	case 'm':
		unit = 60
	case 's':
		unit = 1
	default:
		return 0, false
	}
	if n > math.MaxInt64/1000/unit {
		return 0, false
	}
	return n * unit, true
}
