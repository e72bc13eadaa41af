package cluster

import (
	"errors"
	"strings"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/metaraft"
)

// A node that joins with an older release than the cluster uses is told so in a
// way that ends its start, whatever release it is of.
func TestEnter_refusesAnOlderRelease(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		c := open(t, t.TempDir(), newReplicas(newDisk(), 1))
		if got := c.View().Agreed(); got != catalog.Version {
			t.Errorf("a new cluster uses version %d of %d", got, catalog.Version)
		}
		join := &catalog.PutNode{ID: "n2", Disk: "d", Version: "0.1.0"}
		r := oneShotRPC(t, c, "n2", question{Ask: "join", Me: introduction{Node: "n2", Disk: "d", Boot: "b"}, Join: join})
		if r.Failure == nil {
			t.Fatal("it is admitted")
		}
		if told := r.Failure.Err(); !errors.Is(told, ErrRemoved) || !strings.Contains(told.Error(), `"n2" runs 0.1.0; upgrade this node`) {
			t.Errorf("it is told: %v", told)
		}
		if _, member := c.View().Node("n2"); member {
			t.Error("it is a member")
		}
	})
}

// No node proposes a command that some member does not know.
func TestPropose_waitsForTheOldestMember(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		sites := newTestbed(t).gather("n1", "n2", "n3")
		voting(t, sites, 3, 0)
		leader := leaderOf(t, sites)
		follower := others(sites, leader)[0]
		newer := &catalog.RaiseVersion{To: catalog.Version + 1}
		for _, s := range []*site{leader, follower} {
			if _, err := s.Propose(within(t), newer); !errors.Is(err, catalog.ErrOldMember) {
				t.Errorf("on %s: %v", s.name, err)
			}
		}
		text := catalog.Command{Body: newer}.Encode()
		if status, _ := leader.raft.Serve(within(t), metaraft.MethodPropose, metaraft.Encode(proposal{[][]byte{text}})); status != metaraft.StatusFailed {
			t.Error("the leader takes it from another node")
		}
		if err := follower.CreateVHost(within(t), "", "v"); err != nil {
			t.Errorf("something old: %v", err)
		}
	})
}

// A starting node may not know the cluster's version yet, so it registers without its Kafka endpoints at first.
func TestRegister_kafkaEndpointsFollowTheSettings(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		w := newTestbed(t)
		w.kafka = "first:9092"
		sites := w.gather("n1", "n2", "n3")
		voting(t, sites, 3, 0)
		wantListed := func(s *site) {
			t.Helper()
			until(t, string(s.name)+" is listed with "+w.kafka, func() bool {
				n, _ := sites[0].View().Node(s.name)
				return n.Kafka == w.kafka
			})
		}
		for _, s := range sites {
			wantListed(s)
		}
		for _, w.kafka = range []string{"first:9092", "second:9092", "", "third:9092"} {
			sites[2].stop()
			sites[2].start(Joins{})
			wantListed(sites[2])
		}
	})
}
