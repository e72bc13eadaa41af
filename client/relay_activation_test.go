package client

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/wire"
)

// If all turns began at once on a slow broker, each would miss the minute that the broker allows, and begin again.
func TestRelay_beginsFewTurnsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		r := &relay{client: g.client(), output: "s", inspecting: make(chan struct{}, inspectionsMax)}
		g.answerTo(wire.KeyMetadata, func(*fakeSession, wire.Command) bool { return true })
		r.client.options.Patience = time.Minute
		results := make(chan error)
		const turns = 3 * inspectionsMax
		for range turns {
			go func() { results <- r.inspectOutput(t.Context(), new(relayTurn), new(relayState)) }()
		}
		queued := 0
		for range turns {
			if errors.Is(<-results, errTurnsQueued) {
				queued++
			}
		}
		if queued != turns-inspectionsMax {
			t.Errorf("%d of %d turns have waited", queued, turns)
		}
	})
}
