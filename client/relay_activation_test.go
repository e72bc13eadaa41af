package client

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/wire"
)

// If all activations began at once on a slow broker, each would miss the minute that the broker allows, and begin again.
func TestRelay_beginsFewActivationsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		r := &relay{client: g.client(), output: "s", inspecting: make(chan struct{}, inspectionsMax)}
		g.answerTo(wire.KeyMetadata, func(*fakeSession, wire.Command) bool { return true })
		r.client.options.Patience = time.Minute
		results := make(chan error)
		const activations = 3 * inspectionsMax
		for range activations {
			go func() { results <- r.inspectOutput(t.Context(), new(relayActivation), new(relayState)) }()
		}
		queued := 0
		for range activations {
			if errors.Is(<-results, errActivationsQueued) {
				queued++
			}
		}
		if queued != activations-inspectionsMax {
			t.Errorf("%d of %d activations have waited", queued, activations)
		}
	})
}
