package harness

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
)

// Call calls the node's HTTP API as guest. It sends body as JSON and decodes a successful response
// into into. Either may be nil.
func (n *Node) Call(method, path string, body, into any) error {
	status, text, err := n.Send(method, path, body)
	if err != nil {
		return err
	}
	if status >= 300 {
		return fmt.Errorf("%s %s: status %d: %s", method, path, status, text)
	}
	if into == nil {
		return nil
	}
	return json.Unmarshal(text, into)
}

// Metric returns the value of a series, by its name with labels, from /metrics
// or /metrics/streams.
func (n *Node) Metric(path, series string) (float64, error) {
	text, err := n.Get(path)
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(text)) {
		if value, ok := strings.CutPrefix(line, series+" "); ok {
			return strconv.ParseFloat(strings.TrimSpace(value), 64)
		}
	}
	return 0, fmt.Errorf("%s has no series %s", path, series)
}
