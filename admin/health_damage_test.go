package admin

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/node/hosting"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/replication/protocol"
)

func TestProblems_ofCopies(t *testing.T) {
	for _, row := range []struct {
		name, stream, on, damaged, down string
		behind                          protocol.NodeID
		kind, remedy, never             string
	}{
		{name: "a good copy answers", on: "n1 n2 n3", damaged: "n2", kind: "replica_damaged", remedy: "millrace replica repair s "},
		{name: "a sole replica", on: "n1", damaged: "n1", kind: "stream_damaged", remedy: "trim s --before 140, which deletes the offsets 70 to 139"},
		{name: "a name for a shell", stream: "a; rm b", on: "n1", damaged: "n1", kind: "stream_damaged", remedy: "trim 'a; rm b' --before"},
		{name: "all are damaged", on: "n1 n2", damaged: "n1 n2", kind: "stream_damaged", remedy: "try millrace replica repair s;"},
		{name: "the good copy is down", on: "n1 n2 n3", damaged: "n1 n2", down: "n3", kind: "stream_damaged", remedy: "bring back n3"},
		{name: "its node must stay", on: "n1 n2 n3", damaged: "n1 n2", down: "n3", kind: "node_down", remedy: "start n3", never: "cluster remove"},
		{name: "beside one that is behind", on: "n1 n2 n3", behind: "n2", down: "n3", kind: "node_down", remedy: "start n3", never: "cluster remove"},
		{name: "the only copy is down", on: "n3", down: "n3", kind: "node_down", remedy: "stream recover", never: "cluster remove"},
		{name: "a node that can go", on: "n1 n2 n3", down: "n3", kind: "node_down", remedy: "cluster remove"},
	} {
		t.Run(row.name, func(t *testing.T) {
			view := catalog.New()
			seen := &Seen{Cluster: &Cluster{Seen: true, lagging: replication.Behind{row.behind: {7}}}}
			stream := catalog.NewStream{VHost: "/", Name: row.stream + when(row.stream == "", "s"), Incarnation: 7}
			view, _, _ = view.Do(catalog.Command{Body: &catalog.CreateVHost{Name: "/"}})
			for _, node := range []string{"n1", "n2", "n3"} {
				view, _, _ = view.Do(catalog.Command{Body: &catalog.PutNode{ID: protocol.NodeID(node), Disk: node}})
				seen.Cluster.Members = append(seen.Cluster.Members, Member{Node: node, State: StateOf(node != row.down)})
				if strings.Contains(row.on, node) {
					stream.Replicas = append(stream.Replicas, protocol.NodeID(node))
				}
				if strings.Contains(row.damaged, node) {
					seen.Nodes = append(seen.Nodes, Health{Node: node, Damaged: []hosting.Damage{{Stream: 7, Offset: 100, First: 70, Resume: 140}}})
				} else if node != row.down {
					seen.Nodes = append(seen.Nodes, Health{Node: node})
				}
			}
			view, created, _ := view.Do(catalog.Command{Body: &catalog.CreateStreams{Streams: []catalog.NewStream{stream}}})
			if err := created.Err(); err != nil {
				t.Fatal(err)
			}
			seen.judgeCopies(view)
			for _, p := range Problems(seen) {
				if p.Kind == row.kind && strings.Contains(p.Remedy, row.remedy) && (row.never == "" || !strings.Contains(p.Remedy, row.never)) {
					return
				}
			}
			t.Errorf("%+v, want %s with %q and without %q", Problems(seen), row.kind, row.remedy, row.never)
		})
	}
}
