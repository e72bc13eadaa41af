package definitions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/cluster/catalog"
)

// CommandTimeout bounds the wait for one change, so that a cluster without a majority
// gives an error.
const CommandTimeout = 30 * time.Second

// createsAtOnce bounds the streams that wait for their first leader together.
const createsAtOnce = 64

// NoNode is not the name of any node. A stream that asks to be led there gets a balanced
// leader, so the importing node does not end up leading every stream.
const NoNode = "\x00"

// Apply carries the plan out and calls applied for each change. If the catalog has changed
// since NewPlan and refuses a command, the Report shows that entry as skipped. Any other
// error stops the import.
func (p *Plan) Apply(ctx context.Context, c *cluster.Cluster, applied func(Entry)) error {
	return c.InBulk(ctx, func(ctx context.Context) error {
		return p.apply(func(s *step) error { return s.run(ctx, c) }, applied)
	})
}

// errCreatedMeanwhile means that somebody else created the stream during the import. Its limits were
// planned for an empty stream, and must not be applied to one with messages.
var errCreatedMeanwhile = fmt.Errorf("%w: the import has not created the stream; repeat it", catalog.ErrUnsafe)

func (p *Plan) apply(run func(*step) error, applied func(Entry)) error {
	p.Report.DryRun = false
	notCreated := map[[2]string]bool{} // by virtual host and name
	for done := 0; done < len(p.steps); {
		batch := nextBatch(p.steps[done:])
		errs := make([]error, len(batch))
		var running sync.WaitGroup
		for i := range batch {
			if set, ok := batch[i].command.(*catalog.SetRetention); ok && notCreated[[2]string{set.VHost, set.Name}] {
				errs[i] = errCreatedMeanwhile
				continue
			}
			running.Go(func() { errs[i] = run(&batch[i]) })
		}
		running.Wait()
		for i, err := range errs {
			for at := range batch[i].entries {
				e := &p.Report.Entries[batch[i].entry+at]
				switch _, refused := errors.AsType[*catalog.Refusal](err); {
				case err == nil:
					applied(*e)
				case refused, errors.Is(err, errCreatedMeanwhile):
					e.Outcome = Skipped
					e.Reason = err.Error()
					if _, create := batch[i].command.(*catalog.CreateStreams); create {
						notCreated[[2]string{e.VHost, e.Name}] = true
					}
				default:
					return fmt.Errorf("the import stopped at %s %q, after %d of %d changes, and can be repeated: %w", e.Kind, e.Name, done, len(p.steps), err)
				}
			}
		}
		done += len(batch)
	}
	return nil
}

// nextBatch returns the first step, or a run of creates. Other steps depend on their order.
func nextBatch(steps []step) []step {
	n := 0
	for ; n < min(len(steps), createsAtOnce); n++ {
		if _, create := steps[n].command.(*catalog.CreateStreams); !create {
			break
		}
	}
	return steps[:max(n, 1)]
}

func (s *step) run(ctx context.Context, c *cluster.Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, CommandTimeout)
	defer cancel()
	switch command := s.command.(type) {
	case *catalog.CreateStreams:
		n := &command.Streams[0]
		return c.CreateStream(ctx, cluster.CreateStream{
			VHost: n.VHost, Name: n.Name, Arguments: n.Arguments, Kafka: n.Kafka, Creator: n.Creator, Local: NoNode,
			OriginalCompression: n.OriginalCompression, Packing: n.Packing, Cleaning: n.Cleaning,
		})
	case *catalog.SetRetention:
		if stream, ok := c.View().Stream(command.VHost, command.Name); ok {
			command.Incarnation = stream.Incarnation // the plan used a placeholder for a new stream
		}
	}
	result, err := c.Propose(ctx, s.command)
	return cmp.Or(err, result.Err())
}
