package planner

import (
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
)

func TestRegistrations_retryLeavesAHealthyReplicaAlone(t *testing.T) {
	g := newStage(t, "n1", "n2", "n3")
	g.settle("s", "n1", "n2", "n3")
	queue := NewProposals("n2")
	ask := func(replaces ...protocol.Registration) catalog.Replica {
		for _, from := range replaces {
			queue.Add(g.get("s").Incarnation, protocol.Proposal{Kind: protocol.ProposeRegister, Node: "n2", Registration: from})
		}
		body, _ := Registrations(g.state, "n2", queue.Take())
		g.state, _, _ = g.state.Do(catalog.Command{Body: body})
		r, _ := g.get("s").Replica("n2")
		return r
	}
	first, s := ask(0), g.get("s")
	g.ok(&catalog.ClearReplicas{Replicas: []catalog.Cleared{{Stream: s.Incarnation, Node: "n2", Registration: first.Registration, Epoch: s.Epoch}}})
	if r := ask(0); r.NonVoting || r.Registration != first.Registration {
		t.Fatalf("after the retry n2 is %+v", r)
	}
	// The replica is damaged again, and the old retry follows its request into the queue.
	if r := ask(first.Registration, 0); !r.NonVoting || r.Registration <= first.Registration {
		t.Errorf("after new damage n2 is %+v", r)
	}
}
