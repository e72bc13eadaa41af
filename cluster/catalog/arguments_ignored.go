package catalog

import (
	"encoding/json"
	"fmt"
)

// otherBytesMax bounds the arguments of one stream that have no effect, as JSON.
const otherBytesMax = 1 << 10

// WithOthers returns the arguments with those that have no effect on a stream. Their keys are
// those of RabbitMQ's queues, such as x-owner. If they are too large, it returns a without them
// and an ErrBadArgument.
func (a Arguments) WithOthers(others map[string]json.RawMessage) (Arguments, error) {
	a.Others = ""
	if len(others) == 0 {
		return a, nil
	}
	text, err := json.Marshal(others)
	if err != nil || len(text) > otherBytesMax {
		return a, refuse(ErrBadArgument, "the arguments that have no effect on a stream may have %d bytes together, as JSON", otherBytesMax)
	}
	a.Others = string(text)
	return a, nil
}

// OtherValues returns what WithOthers has kept, or nil.
func (a Arguments) OtherValues() (others map[string]json.RawMessage) {
	if a.Others != "" {
		_ = json.Unmarshal([]byte(a.Others), &others) // WithOthers has encoded them
	}
	return others
}

// OthersIn picks the arguments of a client's create that have no effect, for WithOthers. RabbitMQ
// puts "x-" before each key of the stream protocol.
func (a Arguments) OthersIn(given map[string]string) map[string]json.RawMessage {
	others := map[string]json.RawMessage{}
	known := a.Map()
	for key, text := range given { // order-free: fills a map
		if _, ok := known[key]; !ok && key != "queue-type" {
			others["x-"+key], _ = json.Marshal(text) // a string always encodes
		}
	}
	return others
}

// Keepable drops the Preset (a policy's defaults) and the arguments that have no effect, unless all
// members can keep them. Until all members know compression.type, it is one of those arguments.
func (s *State) Keepable(a Arguments) Arguments {
	if s.Agreed() < Release010 {
		a = a.WithIdleCompression()
	}
	if s.Agreed() < Release03 {
		a.Others = ""
	}
	if s.Agreed() < Release04 {
		a.Preset = Preset{}
	}
	return a
}

// Declarable returns the arguments that a create may propose. While a member is too old for an initial
// offset, it refuses one that would have an effect, and drops any other.
func (s *State) Declarable(vhost, name string, a Arguments) (Arguments, error) {
	if err := s.Requires(Release03); err != nil {
		if _, exists := s.Stream(vhost, name); !exists && a.InitialOffset.Value > 0 {
			return a, fmt.Errorf("%s: %w", keyInitialOffset, err)
		}
		a.InitialOffset = Number{}
	}
	return s.Keepable(a), nil
}
