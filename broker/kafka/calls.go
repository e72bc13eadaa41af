package kafka

import (
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/cluster/catalog"
)

// call is a kind of request that the port serves.
type call struct {
	oldest, newest int16 // versions; the next ones reach data by a topic's id, or add nothing that the port has
	added          int16 // how many of them the previous release lacks; see newFrom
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
	kmsg.OffsetCommit:     call{oldest: 1, newest: 9}.newFrom(9),
	kmsg.OffsetFetch:      call{oldest: 1, newest: 9}.newFrom(8),

	kmsg.Metadata:         handled(0, 12, (*handlers).metadata).newFrom(11),
	kmsg.DescribeCluster:  handled(0, 2, (*handlers).describeCluster).newFrom(0),
	kmsg.FindCoordinator:  handled(0, 4, (*handlers).findCoordinator).newFrom(4),
	kmsg.InitProducerID:   handled(0, 4, (*handlers).initProducerID),
	kmsg.DescribeLogDirs:  handled(0, 4, (*handlers).describeLogDirs),
	kmsg.ListOffsets:      handled(1, 7, (*handlers).listOffsets).newFrom(7),
	kmsg.OffsetDelete:     handled(0, 0, (*handlers).offsetDelete),
	kmsg.DeleteGroups:     handled(0, 2, (*handlers).deleteGroups),
	kmsg.Heartbeat:        handled(0, 4, (*handlers).heartbeat),
	kmsg.LeaveGroup:       handled(0, 4, (*handlers).leaveGroup),
	kmsg.ListGroups:       handled(0, 5, (*handlers).listGroups).newFrom(5),
	kmsg.DescribeGroups:   handled(0, 5, (*handlers).describeGroups),
	kmsg.CreateTopics:     handled(0, 7, (*handlers).createTopics),
	kmsg.CreatePartitions: handled(0, 3, (*handlers).createPartitions),
	kmsg.DeleteTopics:     handled(0, 6, (*handlers).deleteTopics).newFrom(6),
	kmsg.DescribeConfigs:  handled(0, 4, (*handlers).describeConfigs),
	kmsg.AlterConfigs:     handled(0, 2, (*handlers).alterConfigs),
	kmsg.DeleteRecords:    handled(0, 2, (*handlers).deleteRecords),
	kmsg.DescribeACLs:     handled(0, 3, (*handlers).describeACLs),
	kmsg.CreateACLs:       handled(0, 3, (*handlers).createACLs),
	kmsg.DeleteACLs:       handled(0, 3, (*handlers).deleteACLs),

	kmsg.ConsumerGroupHeartbeat:     call{oldest: 1, newest: 1}.newFrom(1), // version 0 was a preview
	kmsg.ConsumerGroupDescribe:      handled(0, 1, (*handlers).describeConsumerGroups).newFrom(0),
	kmsg.IncrementalAlterConfigs:    handled(0, 1, (*handlers).incrementalAlterConfigs),
	kmsg.AlterPartitionAssignments:  handled(0, 0, (*handlers).alterReassignments),
	kmsg.ListPartitionReassignments: handled(0, 0, (*handlers).listReassignments),

	kmsg.DescribeUserSCRAMCredentials: handled(0, 0, (*handlers).describeScram).newFrom(0),
	kmsg.AlterUserSCRAMCredentials:    handled(0, 0, (*handlers).alterScram).newFrom(0),
	kmsg.DescribeClientQuotas:         handled(0, 1, (*handlers).describeClientQuotas).newFrom(0),
}

// handled returns a call whose handler fills in an answer of the request's version.
func handled[Q kmsg.Request, A kmsg.Response](oldest, newest int16, fill func(*handlers, Q, A)) call {
	return call{oldest: oldest, newest: newest, handle: func(h *handlers, q kmsg.Request) kmsg.Response {
		a := q.ResponseKind().(A)
		fill(h, q.(Q), a)
		return a
	}}
}

// newFrom marks the versions from one on, which may be all, as unknown to the previous release.
//
// A node announces those only once all nodes know them, because some clients ask one node for its versions, and use them
// on all. But it always serves them, because another node may hear of the upgrade first.
func (c call) newFrom(version int16) call {
	c.added = c.newest - version + 1
	return c
}

// handlers is what those calls need of a connection.
type handlers struct {
	config *Config
	client *broker.Client
	topics *topics
	memory *charge
	names  *offsetNames

	// These two are the node's.
	pacer              assignmentPacer
	latestSubscription *atomic.Pointer[knownSubscription]

	ownSubscription knownSubscription
	fenced          fencedMember

	isAnonymous func() bool // the client has not logged in, and runs as kafka.anonymous_user

	connected      time.Time
	renewed        time.Time // when a commit last counted as a heartbeat
	refusedForSite bool      // a request belongs to another site, so the connection ends after its answer
}

func isServed(key kmsg.Key, version int16) bool {
	c, known := calls[key]
	return known && c.oldest <= version && version <= c.newest
}

// apiVersions lists the calls. A newer client gets the list in version 0 with an error, and then asks again.
func apiVersions(version int16, view *catalog.State) kmsg.Response {
	a := kmsg.NewPtrApiVersionsResponse()
	if isServed(kmsg.ApiVersions, version) {
		a.Version = version
	} else {
		a.ErrorCode = unsupportedVersion
	}
	for _, key := range slices.Sorted(maps.Keys(calls)) {
		c := calls[key]
		if view.Agreed() < catalog.Release011 {
			c.newest -= c.added
		}
		if c.oldest <= c.newest {
			a.ApiKeys = append(a.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: int16(key), MinVersion: c.oldest, MaxVersion: c.newest})
		}
	}
	return a
}
