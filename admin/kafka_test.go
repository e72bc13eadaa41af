package admin

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/millrace/millrace/cluster/actor"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
)

// lostDeletions loses each deletion on its way, so the sender can't tell what the leader has done.
type lostDeletions struct{ Network }

func (n lostDeletions) Ask(ctx context.Context, node protocol.NodeID, r *PeerRequest) (PeerResponse, error) {
	if r.Method == http.MethodDelete {
		return PeerResponse{}, errors.New("the link has broken")
	}
	return n.Network.Ask(ctx, node, r)
}

func TestKafkaCalls_recordTheOldOffsetOfAnUnansweredDeletion(t *testing.T) {
	n1, _, _ := newCluster(t) // n2 leads the stream
	ask[MovedOffset](n1, "PUT", "/api/v1/streams/%2F/s/tracking/app", SetOffset{Offset: new(uint64(4))})
	s := n1.server()
	s.Peers.network = lostDeletions{s.Peers.network}
	ctx := actor.With(t.Context(), catalog.Actor{User: "tool", Port: "kafka"})
	stream, _ := n1.Cluster.View().Stream("/", "s")
	positions, err := s.Kafka.Positions(ctx, []*catalog.Stream{stream}, []string{"app", "missing"})
	n1.must(err)
	if failures := s.Kafka.DeleteOffsets(ctx, positions); len(failures) != 1 || failures["app"] == nil {
		t.Errorf("the failures are %v, want one of app", failures)
	}
	n1.must(n1.Cluster.Current(t.Context()))
	const want = "tool may have deleted a stored offset of stream “s” reference “app” at 4, next offset 5\n"
	if got := n1.changes("root", "?name=app"); !strings.HasSuffix(got, want) {
		t.Errorf("the audit log has %q, want %q at its end", got, want)
	}
}
