package planner

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// rig is a Planner with a catalog that has one stream on node n1.
type rig struct {
	*Planner
	view *catalog.State
}

func (r *rig) do(body catalog.Body) catalog.Result {
	view, result, changes := r.view.Do(catalog.Command{Body: body})
	r.view = view
	r.Touch(Affected(view, changes)...)
	return result
}

// elected returns a rig whose stream has reported, and the command that records its leader.
func elected(t *testing.T) (*rig, Command) {
	t.Helper()
	r := &rig{New(), catalog.New()}
	r.do(&catalog.CreateVHost{Name: "/"})
	r.do(&catalog.PutNode{ID: "n1", Disk: "d"})
	r.do(&catalog.CreateStreams{Streams: []catalog.NewStream{{VHost: "/", Name: "s", Incarnation: 7, Replicas: []protocol.NodeID{"n1"}}}})
	steps, _ := r.Round(r.view, 1)
	if len(steps.Fences) != 1 {
		t.Fatalf("a new stream leads to %+v", steps)
	}
	r.FenceAnswered("n1", steps.Fences[0].Requests[0], FenceAnswer{Report: protocol.Report{Stream: 7, Epoch: 1, Node: "n1", Run: 1}}, 1)
	if steps, _ = r.Round(r.view, 1); len(steps.Elected) != 1 {
		t.Fatalf("its report leads to %+v", steps)
	}
	return r, Commands(&steps)[0]
}

func TestInstallAnswered(t *testing.T) {
	for _, row := range []struct {
		answer          error
		grants, retries int
	}{
		{nil, 0, 0},
		{fmt.Errorf("%w: another run", ErrVoid), 1, 0},
		{errors.New("no link"), 0, 1},
	} {
		r, assign := elected(t)
		r.do(assign.Body)
		steps, _ := r.Round(r.view, 1)
		r.InstallAnswered(r.view, steps.Installs[0].Assignments[0].Assignment, row.answer, 1)
		now, _ := r.Round(r.view, 1)
		later, _ := r.Round(r.view, max(r.WakeAt(), 1))
		s, _ := r.view.Incarnation(7)
		if r.Leads(s) != (row.answer == nil) || len(now.Grants) != row.grants || len(now.Installs) != 0 || len(later.Installs) != row.retries {
			t.Errorf("answer %v: leads %t, next %+v, later %+v", row.answer, r.Leads(s), now, later)
		}
	}
}

func TestCommandAnswered_looksAgainAfterARefusal(t *testing.T) {
	r, assign := elected(t)
	r.view, _, _ = r.view.Do(catalog.Command{Body: &catalog.GrantEpochs{Streams: []catalog.Grant{{Stream: 7, Epoch: 2}}}})
	refused := r.CommandAnswered(assign, r.do(assign.Body))
	if steps, _ := r.Round(r.view, 1); !refused || len(steps.Fences) != 1 {
		t.Errorf("refused %t, next %+v", refused, steps)
	}
}

func TestCommands_areBounded(t *testing.T) {
	steps := Steps{Grants: append(make([]catalog.Grant, commandStreamsMax), catalog.Grant{Stream: 7})}
	if got := Commands(&steps); len(got) != 2 || !slices.Equal(got[1].Streams, []chunk.Incarnation{7}) {
		t.Errorf("the last stream has no command of its own among %d", len(got))
	}
}
