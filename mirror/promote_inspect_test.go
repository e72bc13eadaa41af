package mirror

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
)

func TestLacks_afterASwitch(t *testing.T) {
	parts := &admin.Parts{Replicas: &admin.LocalReplicas{Running: new(replication.Node)}}
	for _, row := range []struct {
		mirror catalog.Mirror
		from   *source
		want   string
	}{
		{catalog.Mirror{Switched: true, Demoted: true}, nil, "a switch has handed it"},
		{catalog.Mirror{Switched: true}, &source{}, "lacks at least 7 offsets"},
		{catalog.Mirror{Switched: true, Halt: catalog.Halt{Reason: "it differs"}}, &source{}, "it differs"},
		{catalog.Mirror{Switched: true}, nil, "it has no feed"},
	} {
		w := newWorker(parts, &catalog.Stream{Mirror: row.mirror}, row.from)
		w.progress.end = 7
		var a streamAudit
		w.lacks(&a)
		if len(a.findingList) != 1 || !strings.Contains(a.findingList[0].Text, row.want) {
			t.Errorf("got %+v, want %q", a.findingList, row.want)
		}
	}
}
