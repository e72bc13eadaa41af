package kafkadiff

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// versions are the versions of a call that the port announces. Kafka 4 has dropped those below onKafka4.
type versions struct{ oldest, onKafka4, newest int16 }

// calls has all that the port announces. A test fails if a call or a version is missing here.
var calls = map[kmsg.Key]versions{
	kmsg.ApiVersions:                {newest: 3},
	kmsg.SASLHandshake:              {newest: 1},
	kmsg.SASLAuthenticate:           {newest: 2},
	kmsg.Metadata:                   {newest: 12},
	kmsg.DescribeCluster:            {newest: 2},
	kmsg.InitProducerID:             {newest: 4},
	kmsg.Produce:                    {onKafka4: 3, newest: 9},
	kmsg.Fetch:                      {oldest: 4, newest: 12},
	kmsg.ListOffsets:                {oldest: 1, newest: 7},
	kmsg.FindCoordinator:            {newest: 4},
	kmsg.OffsetCommit:               {oldest: 1, onKafka4: 2, newest: 9},
	kmsg.OffsetFetch:                {oldest: 1, newest: 9},
	kmsg.JoinGroup:                  {newest: 7},
	kmsg.SyncGroup:                  {newest: 5},
	kmsg.Heartbeat:                  {newest: 4},
	kmsg.LeaveGroup:                 {newest: 4},
	kmsg.ListGroups:                 {newest: 5},
	kmsg.ConsumerGroupHeartbeat:     {oldest: 1, newest: 1},
	kmsg.ConsumerGroupDescribe:      {newest: 1},
	kmsg.DescribeGroups:             {newest: 5},
	kmsg.DeleteGroups:               {newest: 2},
	kmsg.OffsetDelete:               {},
	kmsg.CreateTopics:               {onKafka4: 2, newest: 7},
	kmsg.DeleteTopics:               {onKafka4: 1, newest: 6},
	kmsg.DescribeConfigs:            {onKafka4: 1, newest: 4},
	kmsg.AlterConfigs:               {newest: 2},
	kmsg.IncrementalAlterConfigs:    {newest: 1},
	kmsg.DeleteRecords:              {newest: 2},
	kmsg.DescribeLogDirs:            {onKafka4: 1, newest: 4},
	kmsg.CreatePartitions:           {newest: 3},
	kmsg.AlterPartitionAssignments:  {},
	kmsg.ListPartitionReassignments: {},
	kmsg.DescribeACLs:               {onKafka4: 1, newest: 3},
	kmsg.CreateACLs:                 {onKafka4: 1, newest: 3},
	kmsg.DeleteACLs:                 {onKafka4: 1, newest: 3},

	kmsg.DescribeUserSCRAMCredentials: {},
	kmsg.AlterUserSCRAMCredentials:    {},
	kmsg.DescribeClientQuotas:         {newest: 1},
}

// NamesOf names a range of a call's versions, as in "Fetch 4".
func NamesOf(key, oldest, newest int16) (names []string) {
	for version := oldest; version <= newest; version++ {
		names = append(names, nameOf(key, version))
	}
	return names
}

func nameOf(key, version int16) string { return fmt.Sprint(kmsg.NameForKey(key), " ", version) }
