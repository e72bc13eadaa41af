package client_test

import (
	"errors"
	"testing"

	"github.com/millrace/millrace/client"
)

func TestStableIDs_skippedID(t *testing.T) {
	f := newFront(t, stable)
	other := f.open(stable)
	for i, step := range []struct {
		by   *client.Client
		id   uint64
		body []byte
		want error
	}{
		{by: f.Client, id: 2},
		{by: f.Client, id: 5},
		{by: f.Client, id: 1, want: client.ErrOrder},
		{by: f.Client, id: 2},
		{by: f.Client, id: 4, want: client.ErrOrder},
		{by: f.Client, id: 5},
		{by: f.Client, id: 4, want: client.ErrOrder},
		{by: f.Client, id: 6},
		// The ids of another client are not skipped.
		{by: other, id: 7},
		{by: other, id: 8},
		{by: f.Client, id: 8},
		{by: f.Client, id: 7},
		{by: other, id: 9},
		{by: f.Client, id: 10},
		{by: f.Client, id: 9},
		// A retried batch may leave a large message out again.
		{by: f.Client, id: 11, body: tooLarge.Body, want: client.ErrTooLarge},
		{by: f.Client, id: 12},
		{by: f.Client, id: 11, body: tooLarge.Body, want: client.ErrTooLarge},
		{by: f.Client, id: 12},
	} {
		if err := step.by.Publish(f.ctx, "s", client.Message{PublishingID: step.id, Body: step.body}); !errors.Is(err, step.want) {
			t.Errorf("step %d, id %d: got %v, want %v", i, step.id, err, step.want)
		}
	}
}
