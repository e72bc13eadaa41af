package catalog

import (
	"encoding/json"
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
