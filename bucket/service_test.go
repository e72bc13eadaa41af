package bucket

import (
	"testing"

	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
)

func TestManifest_marksHaltedStream(t *testing.T) {
	t.Parallel()
	state := catalog.New()
	do := func(body catalog.Body) {
		t.Helper()
		var result catalog.Result
		if state, result, _ = state.Do(catalog.Command{At: 1, Body: body}); result.Err() != nil {
			t.Fatalf("%T: %v", body, result.Err())
		}
	}
	do(&catalog.CreateVHost{Name: "/"})
	do(&catalog.PutNode{ID: "n1", Disk: "disk", Version: catalog.ReleaseOf(catalog.Version)})
	do(&catalog.RaiseVersion{To: catalog.Version})
	do(&catalog.StartBucket{URL: "s3://bucket", Cluster: layout.ClusterName(1)})
	do(&catalog.RecordLease{Ref: state.Bucket().Ref(), Lease: catalog.Lease{Serial: 1, Random: 1}})
	do(&catalog.HoldLease{Ref: state.Bucket().Ref(), IntervalMillis: 1000})
	do(&catalog.CreateStreams{Streams: []catalog.NewStream{{VHost: "/", Name: "orders", Incarnation: 1, Replicas: []protocol.NodeID{"n1"}}}})
	for _, halt := range []string{"", "the logs differ"} {
		s, _ := state.Incarnation(1)
		do(&catalog.StoreStreams{Streams: []catalog.StoreStep{{Stream: 1, Epoch: s.Epoch, Halt: halt}}})
		if m, err := manifestOf(state); err != nil || len(m.Streams) != 1 || m.Streams[0].MayLack != halt {
			t.Errorf("with the halt %q the manifest is %+v: %v", halt, m, err)
		}
	}
}

func TestStatus_isNotSavedDirectlyAfterAnExpiry(t *testing.T) {
	point := catalog.SavedRestorePoint{Epoch: 1, Next: 30, Remainder: catalog.Totals{Messages: 30}, Sum: 1}
	s := &catalog.Stream{Stored: catalog.Stored{Since: 1, First: 20, Next: 20, RestorePoint: point}}
	if got := statusOf(&catalog.Bucket{Held: catalog.Lease{Serial: 1}}, s, uploadState{}, true); got.State != Saving {
		t.Errorf("the status is %+v", got)
	}
}
