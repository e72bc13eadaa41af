package client

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/wait"
)

const (
	// checkpointEvery bounds the work that a redo repeats without need (W2).
	checkpointEvery = time.Minute
	// lastCheckpointTimeout is short, because the partition's next member waits.
	lastCheckpointTimeout = time.Second
)

// relayCheckpoint is a message of the record. It says that no input from offset Last[i] up to Next has a result in
// the output's partition i. That is a fact about the input, so it stays true whatever happens to the output.
//
// Without it, a quiet partition looks as if it had lost all results after its last one. The partitions' end offsets can't
// tell the two apart, because a restore's offset gap lifts them over lost results.
type relayCheckpoint struct {
	Publisher string   `json:"publisher"`
	Input     stamp    `json:"input"` // fieldInput, because the offsets of another timeline may mean other inputs
	Next      uint64   `json:"next"`
	Last      []uint64 `json:"last"` // as the activation remembers them; a later query may follow a loss
}

func (c *relayCheckpoint) encode() []byte {
	body, _ := json.Marshal(c) // it has only strings and numbers
	return body
}

// decodeCheckpoint returns nil for the record's other messages.
func decodeCheckpoint(body []byte) *relayCheckpoint {
	var c relayCheckpoint
	if json.Unmarshal(body, &c) != nil || c.Publisher == "" || len(c.Last) == 0 {
		return nil
	}
	return &c
}

// compare takes the output's last ids. It returns the offset below which the output has all results, and whether
// a partition may have lost all that it had. c is nil if there is no checkpoint.
func (c *relayCheckpoint) compare(last []uint64) (complete uint64, emptied bool) {
	if c == nil || len(c.Last) != len(last) {
		return slices.Min(last), slices.Contains(last, 0)
	}
	upTo := slices.Clone(last)
	for i, id := range last {
		if id == c.Last[i] {
			upTo[i] = max(id, c.Next)
		} else if id == 0 {
			emptied = true
		}
	}
	return slices.Min(upTo), emptied
}

// heldBy reports whether an output with these last ids has every result that the checkpoint knows. c may be nil.
func (c *relayCheckpoint) heldBy(last []uint64) bool {
	return c != nil && slices.EqualFunc(c.Last, last, func(had, has uint64) bool { return has >= had })
}

// reached notes that the results of all inputs below an offset are confirmed.
func (t *relayActivation) reached(next uint64) {
	t.checkpoint.Store(&relayCheckpoint{Publisher: t.name, Input: t.fields.input, Next: next, Last: slices.Clone(t.last)})
}

// keepCheckpoints also repeats those of idle activations, which retention would otherwise take.
func (r *relay) keepCheckpoints(ctx context.Context) {
	for wait.Sleep(ctx, checkpointEvery) {
		var all [][]byte
		for _, found := range r.activations.Range {
			if t := found.(*relayActivation); !t.via.ended.Load() { // a hung handler's activation would hide its successor's progress
				all = append(all, t.checkpoint.Load().encode())
			}
		}
		if len(all) == 0 {
			continue
		}
		if err := r.record.add(ctx, all...); err != nil && ctx.Err() == nil {
			r.client.options.Log.Warn("the relay can't write its checkpoints, so it may repeat more inputs after a restore", "stream", r.input, "consumer", r.group, "error", err)
		}
	}
}

// add appends messages to the record. Its publisher has no name, because a repeat does no harm.
func (r relayRecord) add(ctx context.Context, bodies ...[]byte) error {
	ctx, cancel := context.WithTimeout(ctx, r.client.cfg.Timeout)
	defer cancel()
	p, err := NewReliablePublisher(ctx, r.client.cfg, Recovery{Patience: relayTimeout}, PublisherConfig{Stream: r.stream})
	if err != nil {
		return r.explain(err)
	}
	defer p.Close()
	defer context.AfterFunc(ctx, p.Close)() // ends a write that is blocked
	for _, body := range bodies {
		if _, err := p.Publish(WrapData(nil, body)); err != nil {
			return r.explain(err)
		}
	}
	if err = p.Drain(ctx); err == nil && p.hasRefused.Load() {
		err = errors.New("the broker has refused a message")
	}
	return r.explain(err)
}
