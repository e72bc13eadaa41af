package pipeline

import (
	"fmt"
	"slices"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/history"
	"github.com/millrace/millrace/integration/rig"
)

// Retention overtakes the sinks that began at `next`, and then the workers. Newer messages wait for
// them, and they may miss only as many as the metric counts.
func TestPipeline_retention(t *testing.T) {
	t.Parallel()
	s := startScenario(t, 1, rig.RetainOften...)
	s.stop(fromNext, errShutdown)
	s.flow()
	s.stop(worker, errShutdown)
	s.awaitSinks()
	s.site.awaitNew(partitions...)
	s.stop(publisher, errShutdown)
	s.limitAge("1s")
	s.site.await("is empty", Streams, func(now admin.Stream) bool { return now.Messages == 0 })
	s.limitAge("none")

	s.start(publisher)
	s.site.awaitNew(partitions...)
	s.start(worker)
	s.flow()
	for _, partition := range partitions {
		s.record(history.Step{Kind: history.Expired, Count: s.expired(partition, billing)})
	}
	for _, overtaken := range s.having(fromNext) {
		s.record(history.Step{Kind: history.Expired, Program: overtaken.name, Count: s.expired(invoices, overtaken.name)})
	}
	if s.finish().Expired == 0 {
		t.Error("no order has expired unread")
	}
}

// awaitSinks waits until the running sinks have read all invoices. No metric could count what the
// sink with its own file misses.
func (s *scenario) awaitSinks() {
	last := s.site.publish(invoices, "")
	for _, reader := range s.having(sink) {
		rig.Within(s.t, reader.name+" has read all invoices", timeout, func() bool {
			return !reader.running() || slices.ContainsFunc(s.recorded(), func(step *history.Step) bool {
				return step.Program == reader.name && step.Order == last
			})
		})
	}
}

func (s *scenario) limitAge(age string) {
	for _, stream := range Streams {
		s.site.Run("stream retention --yes --set max-age="+age, stream)
	}
}

// expired reads the metric, once it has caught up with the API.
func (s *scenario) expired(stream, reference string) int {
	want := rig.GetJSON[admin.TrackingEntry](s.t, s.site.Node, "/api/v1/streams/%2F/"+stream+"/tracking/"+reference).ExpiredTotal
	series := fmt.Sprintf(`millrace_consumer_expired_messages_total{vhost="/",stream=%q,reference=%q}`, stream, reference)
	var count float64
	rig.Eventually(s.t, fmt.Sprint(series, " is ", want), func() bool {
		var err error
		count, err = s.site.Metric("/metrics/streams", series)
		harness.Must(s.t, err)
		return count == float64(want)
	})
	return int(count)
}
