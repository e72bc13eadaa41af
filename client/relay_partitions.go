package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/millrace/millrace/client/router"
)

// pinnedRoutes returns the output's recorded partitions. The first call of any member records the present ones.
func (r *relay) pinnedRoutes(ctx context.Context) (*routes, error) {
	found, err := r.client.lookUp(ctx, r.output)
	if err != nil {
		return nil, err
	}
	recorded, err := r.pin(ctx, found)
	if err != nil {
		return nil, err
	}
	pinned := found.Partitions[:min(int(recorded.count()), len(found.Partitions))]
	if !recorded.matches(pinned) {
		return nil, fmt.Errorf("%w: %q no longer begins with the %d partitions of its first run; bring them back, or choose a new RelayOptions.Prefix to go on at the stored offsets",
			ErrRelayUnsafe, r.output, recorded.count())
	}
	return &routes{Router: router.Router{Name: r.output, Partitions: pinned, Strategy: found.Strategy}, super: found.super}, nil
}

// pin returns fieldPartitions, and sets it if it is missing.
func (r *relay) pin(ctx context.Context, output *routes) (stamp, error) {
	r.pinning.Lock()
	defer r.pinning.Unlock()
	field := r.publisherName(r.input) + fieldPartitions
	if id, err := r.record.get(ctx, field); err != nil || id != 0 {
		return stamp(id), err
	}
	if doubt := r.checkGrowth(ctx, output); doubt != nil {
		if id, err := r.record.get(ctx, field); err != nil || id != 0 { // the results are those of a member that has just begun
			return stamp(id), err
		}
		return 0, doubt
	}
	return r.record.setOnce(ctx, field, stampOf(uint64(len(output.Partitions)), output.Partitions))
}

// checkGrowth refuses a redo without a record if the results may have been hashed over fewer partitions, because it
// would store them again in others. Growth appends, so a result in the last partition rules that out.
func (r *relay) checkGrowth(ctx context.Context, output *routes) error {
	if !output.super || !output.Hashes() {
		return nil
	}
	if _, forked, err := r.client.timelinesOf(ctx, output.Partitions); err != nil || !forked {
		return err
	}
	input, err := r.client.lookUp(ctx, r.input)
	if err != nil {
		return err
	}
	if recipe, err := r.record.get(ctx, r.publisherName(input.Partitions[0])+fieldRecipe); err != nil || recipe != 0 {
		return err // the recipe's record is whole without fieldPartitions
	}
	used, err := r.partitionsUsed(ctx, input.Partitions, output.Partitions)
	if err != nil || used == 0 || used == len(output.Partitions) {
		return err
	}
	if r.options.AcceptEarlierLoss {
		r.client.options.Log.Warn("the relay's record is lost, so it stores results twice if the output has grown since its first run",
			"stream", r.output, "consumer", r.group, "partitions", len(output.Partitions), "partitions_used", used)
		return nil
	}
	return fmt.Errorf("%w: its record is lost, and only the first %d of the %d partitions of %q have results; delete and restore %q, or choose a new RelayOptions.Prefix to go on at the stored offsets without redoing lost results; if the output has not grown since this prefix began, run once with RelayOptions.AcceptEarlierLoss",
		ErrRelayUnsafe, used, len(output.Partitions), r.output, r.record.stream)
}

// partitionsUsed counts the output's partitions up to the last one that has a result.
func (r *relay) partitionsUsed(ctx context.Context, inputs, outputs []string) (int, error) {
	used := make([]int, len(inputs))
	failures := make([]error, len(inputs))
	var asking sync.WaitGroup
	for i, input := range inputs {
		asking.Go(func() {
			failures[i] = r.client.ask(ctx, relayTimeout, func(conn *Conn) error {
				for used[i] = len(outputs); used[i] > 0; used[i]-- {
					if id, err := conn.QuerySequence(ctx, r.publisherName(input), outputs[used[i]-1]); err != nil || id != 0 {
						return err
					}
				}
				return nil
			})
		})
	}
	asking.Wait()
	return slices.Max(used), cmp.Or(failures...)
}
