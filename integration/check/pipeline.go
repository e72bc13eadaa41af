package check

import (
	"errors"
	"fmt"
	"time"

	"github.com/millrace/millrace/integration/history"
)

// PipelineResult tells how well a pipeline has kept its rule.
type PipelineResult struct {
	Confirmed int // orders
	Lost      int // confirmed orders beyond a printed end
	Due       int // the other orders, counted once for each sink that wants them
	Expired   int // of those due, the missing ones that the metric excuses
	Exits     int // of programs, by themselves
	// Findings has one entry for each sink that misses an order without an excuse.
	Findings []history.Finding
}

// Err returns the findings, or nil if there are none.
func (r PipelineResult) Err() (err error) {
	for _, f := range r.Findings {
		err = errors.Join(err, errors.New(f.Text))
	}
	return err
}

func (r PipelineResult) String() string {
	return fmt.Sprintf("%d orders confirmed, %d beyond a printed end; %d invoices due at sinks, %d expired; programs ended %d times",
		r.Confirmed, r.Lost, r.Due, r.Expired, r.Exits)
}

// ordersArrive is V32.
func ordersArrive(v *resultBuilder, h *history.History) {
	result := Pipeline(h.Steps)
	v.Judged = result.Due
	for _, f := range result.Findings {
		v.failAt(f.At, "%s", f.Text)
	}
}

// Pipeline checks the pipeline's one rule: every confirmed order reaches every sink that wants it,
// from the sink's first subscription on. It excuses only the orders beyond a printed end, and as
// many as the metric counts as expired. Repeats are allowed.
func Pipeline(steps []*history.Step) PipelineResult {
	type receipt struct {
		sink  string
		order history.Order
	}
	var result PipelineResult
	var sinks, confirms []*history.Step
	received := map[receipt]bool{}
	expired := map[string]int{}
	for _, s := range steps {
		switch s.Kind {
		case history.Subscribed:
			sinks = append(sinks, s)
		case history.Confirmed:
			confirms = append(confirms, s)
		case history.Received:
			received[receipt{s.Program, s.Order}] = true
		case history.Expired:
			expired[s.Program] += s.Count
		case history.Ended:
			result.Exits++
		}
	}
	// An order that is confirmed after its loss was sent again, so the loss does not excuse it.
	lostAt := lostOrders(steps)
	surviving := filter(confirms, func(c *history.Step) bool { return c.At >= lostAt[c.Order] })
	result.Confirmed = len(confirms)
	result.Lost = len(confirms) - len(surviving)
	for _, sink := range sinks {
		due := filter(surviving, func(c *history.Step) bool { return wants(sink, c.Order) })
		missing := filter(due, func(c *history.Step) bool { return !received[receipt{sink.Program, c.Order}] })
		excused := expired[sink.Program] + expired[""]
		result.Due += len(due)
		result.Expired += min(excused, len(missing))
		if len(missing) > excused {
			result.Findings = append(result.Findings, history.Finding{At: missing[0].At, Text: fmt.Sprintf(
				"%s misses %d of %d orders, and %d have expired; they were confirmed from %.1f s to %.1f s, and the first is %+v",
				sink.Program, len(missing), len(due), excused, missing[0].At.Seconds(), missing[len(missing)-1].At.Seconds(), missing[0].Order)})
		}
	}
	return result
}

func wants(subscription *history.Step, order history.Order) bool {
	matches := subscription.Region == "" || subscription.Region == order.Region
	return matches && order.Created >= subscription.Created
}

// lostOrders returns when each order was last found to lie beyond a printed end. An order that was
// stored twice survives if either copy does.
func lostOrders(steps []*history.Step) map[history.Order]time.Duration {
	lostAt := map[history.Order]time.Duration{}
	located := map[string][]*history.Step{} // by stream, since its last loss
	for _, s := range steps {
		switch s.Kind {
		case history.Located:
			located[s.Stream] = append(located[s.Stream], s)
		case history.Shortened:
			for _, copies := range groupBy(located[s.Stream], func(l *history.Step) history.Order { return l.Order }) {
				if first := copies[0]; first.Offset >= s.Offset {
					lostAt[first.Order] = s.At
				}
			}
			delete(located, s.Stream)
		}
	}
	return lostAt
}
