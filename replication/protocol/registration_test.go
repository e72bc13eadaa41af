package protocol

import (
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

// registrant is the replica on b of a stream with three voters.
type registrant struct {
	*Replica
	version ConfigVersion
}

func newRegistrant(t *testing.T, j Journal) *registrant {
	t.Helper()
	r, err := New("b", 1, Limits{}, Recovered{Stream: 1, Journal: j})
	if err != nil {
		t.Fatal(err)
	}
	return &registrant{Replica: r}
}

// configure passes on b's entry in the metadata, and returns the registrations that b asks to replace.
func (r *registrant) configure(as Registration, nonVoting bool) (replaces []Registration) {
	r.version++
	c := Configuration{Version: r.version, Members: []Member{{Node: "a"}, {Node: "b", NonVoting: nonVoting, Registration: as}, {Node: "c"}}}
	for _, out := range r.Step(0, Input{Kind: InConfig, Config: &c}, nil) {
		if out.Kind == OutPropose {
			replaces = append(replaces, out.Proposal.Registration)
		}
	}
	return replaces
}

func (r *registrant) register(as Registration) {
	r.Step(0, Input{Kind: InRegistered, Epoch: 1, Registration: as}, nil)
}

func (r *registrant) damage() {
	r.Step(0, Input{Kind: InDamaged, Tail: chunk.Tail{Epoch: 1, LSN: 9}}, nil)
}

func TestRegistered_lateAnswerLeavesAHealthyReplicaAlone(t *testing.T) {
	r := newRegistrant(t, Journal{})
	r.configure(0, false)
	r.damage()
	r.register(3)
	r.configure(3, false)
	for _, late := range []Registration{3, 2} {
		r.register(late)
		if r.NonVoting() || r.journal.Registration != 3 {
			t.Errorf("after the late answer %d: %+v", late, r.journal)
		}
	}
}

// The leader may be clearing a registration that the replica had before its damage.
func TestRegistered_damagedReplicaNeverReturnsToARegistration(t *testing.T) {
	for name, lose := range map[string]func(*testing.T) *registrant{
		"in the same run": func(t *testing.T) *registrant {
			r := newRegistrant(t, Journal{})
			r.configure(0, false)
			r.register(3)
			r.damage()
			return r
		},
		"in an earlier run": func(t *testing.T) *registrant {
			return newRegistrant(t, Journal{Registration: Unregistered, NonVoting: true})
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := lose(t)
			for _, nonVoting := range []bool{true, true, false} {
				r.register(3)
				if asks := r.configure(3, nonVoting); !r.NonVoting() || len(asks) != 1 || asks[0] != 3 {
					t.Fatalf("it is %+v, and asks to replace %v; want it non-voting, and asking to replace 3", r.journal, asks)
				}
			}
			r.register(5)
			if asks := r.configure(5, false); r.NonVoting() || len(asks) > 0 {
				t.Errorf("with a new registration it is %+v, and asks to replace %v", r.journal, asks)
			}
		})
	}
}
