//go:build cases

package streams

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

func newRetained(t *testing.T, args ...string) *rig.NumberedNode {
	t.Helper()
	r := &rig.NumberedNode{T: t, Node: harness.Start(t, append(rig.RetainOften, args...)...), Next: map[string]int{}}
	r.Connect()
	return r
}

// settled waits until a stream is within its size limit, and returns its first offset.
// Retention may take several steps to get there, and then leaves the stream alone.
func settled(r *rig.NumberedNode, stream string, limit uint64) (first int) {
	r.T.Helper()
	rig.Eventually(r.T, stream+" is within its limit", func() bool { return r.Describe(stream).Bytes.User <= limit })
	first, _ = r.Stats(stream)
	return first
}

// limit changes one limit of a stream.
func limit(r *rig.NumberedNode, stream, key, value string) {
	r.T.Helper()
	harness.Must(r.T, r.Node.Call("PUT", "/api/v1/streams/%2F/"+stream+"/retention", map[string]string{key: value}, nil))
}

func fromOffset(o int) wire.OffsetSpec {
	return wire.OffsetSpec{Type: wire.OffsetAt, Offset: uint64(o)}
}

// wantQuietLog fails if the node has logged an error.
func wantQuietLog(r *rig.NumberedNode) {
	r.T.Helper()
	for line := range strings.Lines(r.Node.Log()) {
		if strings.Contains(line, "[ERROR]") {
			r.T.Errorf("the node complains: %s", line)
		}
	}
}
