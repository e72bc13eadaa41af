package kafka

import (
	"maps"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/catalog/catalogtest"
)

// announced returns the oldest and newest version of each call, as a cluster of a metadata version lists them.
func announced(t *testing.T, agreed int) map[kmsg.Key][2]int16 {
	list := map[kmsg.Key][2]int16{}
	for _, k := range apiVersions(3, catalogtest.Empty(t, agreed).State).(*kmsg.ApiVersionsResponse).ApiKeys {
		list[kmsg.Key(k.ApiKey)] = [2]int16{k.MinVersion, k.MaxVersion}
	}
	return list
}

func TestApiVersions_announcesThePreviousReleaseDuringAnUpgrade(t *testing.T) {
	release010 := map[kmsg.Key][2]int16{
		kmsg.ApiVersions: {0, 3}, kmsg.SASLHandshake: {0, 1}, kmsg.SASLAuthenticate: {0, 2},
		kmsg.Metadata: {0, 10}, kmsg.InitProducerID: {0, 4}, kmsg.Produce: {0, 9}, kmsg.Fetch: {4, 12},
		kmsg.ListOffsets: {1, 6}, kmsg.FindCoordinator: {0, 3}, kmsg.OffsetCommit: {1, 8}, kmsg.OffsetFetch: {1, 7},
		kmsg.JoinGroup: {0, 7}, kmsg.SyncGroup: {0, 5}, kmsg.Heartbeat: {0, 4}, kmsg.LeaveGroup: {0, 4},
		kmsg.ListGroups: {0, 4}, kmsg.DescribeGroups: {0, 5}, kmsg.DeleteGroups: {0, 2}, kmsg.OffsetDelete: {0, 0},
		kmsg.CreateTopics: {0, 7}, kmsg.DeleteTopics: {0, 5}, kmsg.CreatePartitions: {0, 3}, kmsg.DeleteRecords: {0, 2},
		kmsg.DescribeConfigs: {0, 4}, kmsg.AlterConfigs: {0, 2}, kmsg.IncrementalAlterConfigs: {0, 1},
		kmsg.DescribeACLs: {0, 3}, kmsg.CreateACLs: {0, 3}, kmsg.DeleteACLs: {0, 3}, kmsg.DescribeLogDirs: {0, 4},
		kmsg.AlterPartitionAssignments: {0, 0}, kmsg.ListPartitionReassignments: {0, 0},
	}
	if got := announced(t, catalog.Release010); !maps.Equal(got, release010) {
		t.Errorf("beside a node of 0.10, a node announces\n%v, and that one\n%v", got, release010)
	}
}

func TestApiVersions_announcesAllAfterAnUpgrade(t *testing.T) {
	got := announced(t, catalog.Release011)
	for key, c := range calls {
		if got[key] != [2]int16{c.oldest, c.newest} {
			t.Errorf("%s is announced in the versions %v", key.Name(), got[key])
		}
	}
}
