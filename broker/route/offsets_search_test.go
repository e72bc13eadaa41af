package route

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// indexes stands for the nodes n1 and n2, each of which names its first stream.
type indexes struct {
	Replicas
	Peers
	Catalog
	remote protocol.Leaderships
	link   error
}

func ledInEpoch(epoch chunk.Epoch, streams ...chunk.Incarnation) (digest protocol.Leaderships) {
	for _, stream := range streams {
		digest = digest.With(stream, epoch, +1)
	}
	return digest
}

func (indexes) Up(string) bool { return true }

func (indexes) StreamsWithOffset(string) ([]chunk.Incarnation, protocol.Leaderships) {
	return []chunk.Incarnation{1, 1}, ledInEpoch(1, 1, 2)
}

func (x indexes) Ask(_ string, _ Method, _ []byte, _ time.Time, done func(Status, []byte, error)) error {
	done(statusDone, appendIndexAnswer([]chunk.Incarnation{3}, x.remote), x.link)
	return nil
}

// twoLeaders has the streams 1 and 2 on n1, 3 and 4 on n2, and 5 without a leader.
func twoLeaders(t *testing.T) *catalog.State {
	view := catalog.New()
	do := func(body catalog.Body) {
		var result catalog.Result
		if view, result, _ = view.Do(catalog.Command{At: 1, Body: body}); result.Err() != nil {
			t.Fatal(result.Err())
		}
	}
	for _, node := range []protocol.NodeID{"n1", "n2"} {
		do(&catalog.PutNode{ID: node, Disk: string(node), Version: catalog.Announce("")})
	}
	do(&catalog.CreateVHost{Name: "/"})
	do(&catalog.RaiseVersion{To: catalog.Version})
	for i, node := range []protocol.NodeID{"n1", "n1", "n2", "n2", "n2"} {
		stream := chunk.Incarnation(i + 1)
		do(&catalog.CreateStreams{Streams: []catalog.NewStream{{VHost: "/", Name: fmt.Sprint("s", i), Incarnation: stream, Replicas: []protocol.NodeID{node}}}})
		if stream < 5 {
			s, _ := view.Incarnation(stream)
			do(&catalog.AssignLeaders{Leaders: []catalog.Assign{{Stream: stream, Epoch: s.Epoch, Node: node, Run: 1, ConfigVersion: s.ConfigVersion}}})
		}
	}
	return view
}

func TestOffsetSearch_trustsOnlyAnIndexOfThePresentLeaders(t *testing.T) {
	view := twoLeaders(t)
	for name, c := range map[string]struct {
		nodes indexes
		want  string
	}{
		"all agree":          {indexes{remote: ledInEpoch(1, 3, 4)}, "135"},
		"a stream has moved": {indexes{remote: ledInEpoch(1, 3)}, "1345"},
		"it has another too": {indexes{remote: ledInEpoch(1, 3, 4, 5)}, "1345"},
		"in another epoch":   {indexes{remote: ledInEpoch(1, 3).With(4, 2, +1)}, "1345"},
		"the node is silent": {indexes{remote: ledInEpoch(1, 3, 4), link: errors.New("broken")}, "1345"},
	} {
		r := &Router{config: Config{Node: "n1", Catalog: c.nodes, Replicas: c.nodes, Peers: c.nodes, RequestTimeout: time.Minute}}
		search := r.SearchOffsets(new(wait.Waiter), view)
		got := ""
		for _, stream := range search.Candidates("g") {
			got += fmt.Sprint(uint64(stream.Incarnation))
		}
		if got != c.want || search.Doubts() != (c.want != "135") {
			t.Errorf("%s: the candidates are %s, want %s; it doubts: %t", name, got, c.want, search.Doubts())
		}
	}
}
