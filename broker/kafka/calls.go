package kafka

import (
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/broker"
)

// call is a kind of request that the port serves.
type call struct {
	oldest, newest int16 // versions; the next ones name topics by id, or add nothing that the port has
	// handle runs in the writer goroutine. It is nil for the calls that session.accept takes itself.
	handle func(*handlers, kmsg.Request) kmsg.Response
}

var calls = map[kmsg.Key]call{
	kmsg.ApiVersions:      {oldest: 0, newest: 3},
	kmsg.SASLHandshake:    {oldest: 0, newest: 1},
	kmsg.SASLAuthenticate: {oldest: 0, newest: 2},
	kmsg.Produce:          {oldest: 0, newest: 9}, // see produceVersionMin
	kmsg.Fetch:            {oldest: 4, newest: 12},
	kmsg.JoinGroup:        {oldest: 0, newest: 7},
	kmsg.SyncGroup:        {oldest: 0, newest: 5},
	kmsg.OffsetCommit:     {oldest: 1, newest: 8},
	kmsg.OffsetFetch:      {oldest: 1, newest: 7},

	kmsg.Metadata:         handled(0, 10, (*handlers).metadata), // 11 lacks a field that Java's describeCluster may send
	kmsg.FindCoordinator:  handled(0, 3, (*handlers).findCoordinator),
	kmsg.InitProducerID:   handled(0, 4, (*handlers).initProducerID),
	kmsg.DescribeLogDirs:  handled(0, 4, (*handlers).describeLogDirs),
	kmsg.ListOffsets:      handled(1, 6, (*handlers).listOffsets),
	kmsg.OffsetDelete:     handled(0, 0, (*handlers).offsetDelete),
	kmsg.DeleteGroups:     handled(0, 2, (*handlers).deleteGroups),
	kmsg.Heartbeat:        handled(0, 4, (*handlers).heartbeat),
	kmsg.LeaveGroup:       handled(0, 4, (*handlers).leaveGroup),
	kmsg.ListGroups:       handled(0, 4, (*handlers).listGroups),
	kmsg.DescribeGroups:   handled(0, 5, (*handlers).describeGroups),
	kmsg.CreateTopics:     handled(0, 7, (*handlers).createTopics),
	kmsg.CreatePartitions: handled(0, 3, (*handlers).createPartitions),
	kmsg.DeleteTopics:     handled(0, 5, (*handlers).deleteTopics),
	kmsg.DescribeConfigs:  handled(0, 4, (*handlers).describeConfigs),
	kmsg.AlterConfigs:     handled(0, 2, (*handlers).alterConfigs),
	kmsg.DeleteRecords:    handled(0, 2, (*handlers).deleteRecords),
	kmsg.DescribeACLs:     handled(0, 3, (*handlers).describeACLs),
	kmsg.CreateACLs:       handled(0, 3, (*handlers).createACLs),
	kmsg.DeleteACLs:       handled(0, 3, (*handlers).deleteACLs),

	kmsg.IncrementalAlterConfigs:    handled(0, 1, (*handlers).incrementalAlterConfigs),
	kmsg.AlterPartitionAssignments:  handled(0, 0, (*handlers).alterReassignments),
	kmsg.ListPartitionReassignments: handled(0, 0, (*handlers).listReassignments),
}

// handled returns a call whose handler fills in an answer of the request's version.
func handled[Q kmsg.Request, A kmsg.Response](oldest, newest int16, fill func(*handlers, Q, A)) call {
	return call{oldest: oldest, newest: newest, handle: func(h *handlers, q kmsg.Request) kmsg.Response {
		a := q.ResponseKind().(A)
		fill(h, q.(Q), a)
		return a
	}}
}

// handlers is what those calls need of a connection.
type handlers struct {
	config *Config
	client *broker.Client
	topics *topics
	memory *charge
	names  *offsetNames

	pacer assignmentPacer // the node's

	connected      time.Time
	renewed        time.Time // when a commit last counted as a heartbeat
	refusedForSite bool      // a request belongs to another site, so the connection ends after its answer
}

func isServed(key kmsg.Key, version int16) bool {
	c, known := calls[key]
	return known && c.oldest <= version && version <= c.newest
}

// apiVersions lists the calls. A newer client gets the list in version 0 with an error, and then asks again.
func apiVersions(version int16) kmsg.Response {
	a := kmsg.NewPtrApiVersionsResponse()
	if isServed(kmsg.ApiVersions, version) {
		a.Version = version
	} else {
		a.ErrorCode = unsupportedVersion
	}
	for _, key := range slices.Sorted(maps.Keys(calls)) {
		a.ApiKeys = append(a.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: int16(key), MinVersion: calls[key].oldest, MaxVersion: calls[key].newest})
	}
	return a
}
