package clients

import (
	"context"
	"errors"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/integration/tables"
	"github.com/millrace/millrace/mirror"
)

const (
	pricesTopic  = "prices"
	pricesStream = pricesTopic + "-0"
)

var errNoRound = errors.New("no round has run")

// prices is a cleaned topic beside the running applications.
type prices struct {
	*tables.Topic
	t *testing.T
}

// startPrices returns once the cleaner has removed records. addrs leads to the present primary.
func startPrices(t *testing.T, addrs func() []string) prices {
	open := func(options ...kgo.Opt) *kgo.Client { return dialAsKafkaGuest(t, addrs(), options...) }
	harness.Must(t, rig.CreateTopic(t, open(), pricesTopic, tables.Eager...))
	p := prices{Topic: tables.NewTopic(pricesTopic, open), t: t}
	p.update("at the start")
	return p
}

// want returns the number of removed records.
func (p prices) want(when string) int {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), countedWithin)
	defer cancel()
	removed, err := p.Check(ctx)
	if err != nil {
		p.t.Fatalf("T1: %s: %v", when, err)
	}
	return removed
}

// update checks the table, changes most of its keys, and checks it again until a round has run.
func (p prices) update(when string) {
	p.t.Helper()
	before := p.want(when)
	harness.Must(p.t, p.Write(p.t.Context(), 50))
	var removed int
	rig.Retry(p.t, countedWithin, func() error {
		if removed = p.want(when); removed < before+250 {
			return errNoRound
		}
		return nil
	})
	p.t.Logf("FIGURE %s, %s: each key has its last value, and %d records are removed", p.t.Name(), when, removed)
}

// failOver kills the primary, and promotes the standby by force. The table must be whole there.
func (s *switchedSites) failOver(table prices, feed string) {
	operator := s.createFeed(feed)
	operator.Await(pricesStream, mirror.CaughtUp, table.Next())
	for _, n := range s.primary.Nodes {
		n.Kill()
	}
	if got := operator.Node.Run(operator.T, "mirror", "promote", feed, "--force"); got.Code != 0 && got.Code != terminal.Degraded {
		operator.T.Fatal(got)
	}
	s.primary, s.standby = s.standby, s.primary
	s.routed.Store(new(s.primary.KafkaAddrs()))
	table.update("after a forced promotion")
}

// failBack lets the former primary return as the standby, and switches to it.
func (s *switchedSites) failBack(table prices, feed string) {
	var starting sync.WaitGroup
	for _, n := range s.standby.Nodes {
		starting.Go(func() {
			if err := n.TryRestart(); err != nil {
				s.run.t.Error(err)
			}
		})
	}
	starting.Wait()
	awaitHealthyCluster(s.run.t, s.standby)
	s.createFeed(feed).Await(pricesStream, mirror.CaughtUp, table.Next())
	s.swap(feed)
	table.update("after the fail-back")
}
