package catalog

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
)

// A Preset holds what a policy gave a new stream, for the arguments that its creator left out. It
// stays with the stream: smaller segments would let retention delete messages that it keeps now.
type Preset struct {
	SegmentBytes  Number `json:"stream-max-segment-size-bytes,omitzero"`
	ClusterSize   Number `json:"initial-cluster-size,omitzero"`
	LeaderLocator string `json:"queue-leader-locator,omitempty"`
	FilterBytes   Number `json:"stream-filter-size-bytes,omitzero"`
}

var presetKeys = []string{keySegmentBytes, keyInitialClusterSize, keyLeaderLocator, keyFilterBytes}

// presetOf reads a policy's definition. It passes over bad values, because earlier releases have
// stored policies with them.
func presetOf(definition map[string]json.RawMessage) Arguments {
	given := map[string]string{}
	for _, key := range presetKeys {
		if value, ok := definition[key]; ok && checkValue(key, value) == nil {
			given[key] = textOf(value)
		}
	}
	a, _ := ParseArguments(given) // each was checked
	return a
}

func textOf(value json.RawMessage) string { return strings.Trim(string(value), `"`) }

// WithPreset returns the arguments with a Preset that takes their missing values from others.
func (a Arguments) WithPreset(others Arguments) Arguments {
	a.Preset = Preset{
		SegmentBytes:  unless(a.SegmentBytes, others.SegmentBytes),
		ClusterSize:   unless(a.InitialClusterSize, others.InitialClusterSize),
		LeaderLocator: unless(a.LeaderLocator, others.LeaderLocator),
		FilterBytes:   unless(a.FilterBytes, others.FilterBytes),
	}
	return a
}

func unless[T comparable](declared, preset T) (none T) {
	if declared == none {
		return preset
	}
	return none
}

// filled returns the arguments as if the creator had given those of the Preset.
func (a Arguments) filled() Arguments {
	a.SegmentBytes = cmp.Or(a.SegmentBytes, a.Preset.SegmentBytes)
	a.InitialClusterSize = cmp.Or(a.InitialClusterSize, a.Preset.ClusterSize)
	a.LeaderLocator = cmp.Or(a.LeaderLocator, a.Preset.LeaderLocator)
	a.FilterBytes = cmp.Or(a.FilterBytes, a.Preset.FilterBytes)
	return a
}

// Preset returns the arguments of a new stream with the Preset of its policy, unless they have one.
// The list must be in the order of Precedence.
func (list Policies) Preset(stream string, a Arguments) Arguments {
	i := slices.IndexFunc(list, func(p *Policy) bool { return !p.Operator && p.matches(stream) })
	if i < 0 || a.Preset != (Preset{}) {
		return a
	}
	return a.WithPreset(list[i].preset)
}
