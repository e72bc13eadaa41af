package rig

import (
	"context"
	"encoding/json"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
)

// Operators is a cluster for tests of commands. Its streams hold numbered messages.
type Operators struct {
	T       *testing.T
	Cluster *harness.Cluster
	Next    map[string]int // offset of a stream's next message, which says it
}

func Parsed[T any](o *Operators, text string) (v T) {
	o.T.Helper()
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		o.T.Fatalf("%v in %s", err, text)
	}
	return v
}

// Create makes a stream and fills it by way of its leader.
func (o *Operators) Create(stream string, messages int, arguments map[string]string) {
	o.T.Helper()
	ctx, cancel := context.WithTimeout(o.T.Context(), UsableWithin)
	defer cancel()
	conn, err := client.Dial(ctx, client.Config{Addr: o.Cluster.Nodes[0].Stream, Name: "operators"})
	if err != nil {
		o.T.Fatal(err)
	}
	defer conn.Close()
	if err := conn.Create(ctx, stream, arguments); err != nil {
		o.T.Fatal(err)
	}
	o.Publish(stream, messages)
}

// Publish publishes numbered messages at the stream's leader.
func (o *Operators) Publish(stream string, messages int) {
	o.T.Helper()
	conn := Dial(o.T, o.Cluster.Leader(stream))
	defer conn.Close()
	const together = 50 // or all would be in a few chunks, and segments
	config := client.PublisherConfig{Stream: stream, FrameMessages: together, Window: together}
	harness.Must(o.T, harness.Publish(o.T.Context(), conn, config, nextNumbered(o.Next, stream, messages)...))
}
