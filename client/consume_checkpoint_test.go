package client_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
)

// A partition has no checkpoint. Its consumer begins at the stored offset or at Start, whichever is earlier.
func TestConsumeBatch_sinceWithoutACheckpoint(t *testing.T) {
	f := newFront(t, client.Options{})
	f.must(f.Publish(f.ctx, "s", numbered(0, 10)...))
	options := resumeAt(client.Checkpoint{})
	options.Start = client.Since(time.Time{})
	if err := f.ConsumeBatch(f.ctx, "s", "app", options, func(context.Context, []client.Message) error { return errBroken }); !errors.Is(err, errBroken) {
		t.Fatal(err)
	}
	for _, since := range []time.Time{time.Now().Add(time.Hour), {}} {
		options.Start = client.Since(since)
		all, _ := f.takeBatches("s", "app", options, 10)
		f.expect(idsOf(all), 0, 10)
	}
}
