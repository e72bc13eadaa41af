package rig

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
)

// Operators runs the command line against the nodes of a cluster.
type Operators struct {
	T       *testing.T
	Cluster *harness.Cluster
	Next    map[string]int // offset of a stream's next message, which says it
}

// Outcome is the result of one command.
type Outcome struct {
	Out, Err string
	Code     int
	Took     time.Duration
}

// Run runs millrace against a node.
func (o *Operators) Run(at *harness.Node, args ...string) Outcome {
	o.T.Helper()
	begin := time.Now()
	cmd := CommandAt(o.T, at, "", args...)
	code := cmd.Wait(time.Minute)
	return Outcome{cmd.Out(), cmd.Err(), code, time.Since(begin)}
}

// Must is Run for a command that has to succeed.
func (o *Operators) Must(at *harness.Node, args ...string) string {
	o.T.Helper()
	s := o.Run(at, args...)
	if s.Code != 0 {
		o.T.Fatalf("millrace %s at %s: exit %d: %s%s", strings.Join(args, " "), at.Name, s.Code, s.Out, s.Err)
	}
	return s.Out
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

func (o *Operators) Publish(stream string, messages int) {
	o.T.Helper()
	ctx, cancel := context.WithTimeout(o.T.Context(), UsableWithin)
	defer cancel()
	conn, err := client.Dial(ctx, client.Config{Addr: o.Cluster.Leader(stream).Stream, Name: "operators"})
	if err != nil {
		o.T.Fatal(err)
	}
	defer conn.Close()
	pub, err := conn.DeclarePublisher(ctx, client.PublisherConfig{Stream: stream})
	if err != nil {
		o.T.Fatal(err)
	}
	const together = 50 // or all would be in a few chunks, and segments
	for i := range messages {
		if _, err := pub.Publish(NumberedMessage(o.Next[stream])); err != nil {
			o.T.Fatal(err)
		}
		o.Next[stream]++
		if (i+1)%together == 0 || i+1 == messages {
			if err := pub.Drain(ctx); err != nil {
				o.T.Fatal(err)
			}
		}
	}
}
