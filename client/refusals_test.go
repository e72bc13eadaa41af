package client

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/wire"
)

func TestConsumeBatch_explainsRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		g.answerTo(wire.KeySubscribe, func(s *fakeSession, q wire.Command) bool {
			s.send(wire.Refusal(q, wire.CodePreconditionFailed))
			return true
		})
		g.answerTo(wire.KeyPartitions, refuseAccess)
		for stream, want := range map[string]string{"hidden": "permission", "all-0": "super stream"} {
			err := g.client().ConsumeBatch(t.Context(), stream, "app", BatchOptions{}, failBatch)
			if Code(err) <= wire.CodeOK || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v", stream, err)
			}
		}
	})
}

func refuseAccess(s *fakeSession, q wire.Command) bool {
	s.send(wire.Refusal(q, wire.CodeAccessRefused))
	return true
}

// A broker refuses the whole list if the user may not see one partition.
func TestConsumeBatch_logsAForbiddenNewPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		end := g.consumeBatch(BatchOptions{Linger: time.Hour}, failBatch)
		g.expectJoins(time.Second, 2)
		g.answerTo(wire.KeyPartitions, refuseAccess)
		g.expectJoins(discoverEvery, 2)
		if log, err := end(); err != nil || !strings.Contains(log, "new partition") {
			t.Errorf("got %v, and the log:\n%s", err, log)
		}
	})
}
