//go:build cases

package kafka

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/harness"
)

// A call is what the tests know about one that the port serves.
type call struct {
	request func(topic string) kmsg.Request
	// done is the code for a topic that exists, and missing for one that does not.
	done, missing int16
	// needs lists the least sets of rights that suffice; see rights. It is empty if the call names no topic.
	needs []string
	// denied is the code without those rights, unless it is 29.
	denied int16
}

// calls must have every call that ApiVersions lists, apart from loginCalls. So a new one can't escape the tests of
// versions, logins, permissions and tenants.
var calls = map[kmsg.Key]call{
	kmsg.FindCoordinator:  {request: func(string) kmsg.Request { return &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: "app"} }},
	kmsg.DescribeCluster:  {request: func(string) kmsg.Request { return &kmsg.DescribeClusterRequest{Version: 2, EndpointType: 1} }},
	kmsg.InitProducerID:   {request: func(string) kmsg.Request { return &kmsg.InitProducerIDRequest{Version: 4} }},
	kmsg.Metadata:         {request: func(t string) kmsg.Request { return metadata(t) }, missing: 3, needs: []string{"R", "W"}},
	kmsg.Produce:          {request: func(t string) kmsg.Request { return produce(t, batch("new")) }, missing: 3, needs: []string{"Ww"}},
	kmsg.Fetch:            {request: func(t string) kmsg.Request { return fetch(t, 0) }, missing: 3, needs: []string{"r"}},
	kmsg.ListOffsets:      {request: func(t string) kmsg.Request { return listOffsets(t, latest) }, missing: 3, needs: []string{"r"}},
	kmsg.OffsetCommit:     {request: func(t string) kmsg.Request { return commit("app", t, 1) }, missing: 3, needs: []string{"r"}},
	kmsg.OffsetFetch:      {request: func(t string) kmsg.Request { return offsetFetch("app", t, 0) }, needs: []string{"r"}},
	kmsg.OffsetDelete:     {request: func(t string) kmsg.Request { return offsetDelete("nobody", t, 0) }, done: 69, missing: 69, needs: []string{"r"}},
	kmsg.DeleteGroups:     {request: func(string) kmsg.Request { return deleteGroups("nobody") }, done: 69, missing: 69},
	kmsg.DescribeLogDirs:  {request: func(string) kmsg.Request { return &kmsg.DescribeLogDirsRequest{Version: 4} }},
	kmsg.JoinGroup:        {request: func(t string) kmsg.Request { return joinGroup("of-"+t, firstJoin, "range", t) }, needs: []string{"r"}, denied: 30},
	kmsg.SyncGroup:        {request: func(string) kmsg.Request { return &kmsg.SyncGroupRequest{Version: 5, Group: "app", MemberID: stranger} }, done: 25, missing: 25},
	kmsg.Heartbeat:        {request: func(string) kmsg.Request { return &kmsg.HeartbeatRequest{Version: 4, Group: "app", MemberID: stranger} }, done: 25, missing: 25},
	kmsg.LeaveGroup:       {request: func(string) kmsg.Request { return leaveGroup("app", stranger) }, done: 25, missing: 25},
	kmsg.ListGroups:       {request: func(string) kmsg.Request { return &kmsg.ListGroupsRequest{Version: 4} }},
	kmsg.DescribeGroups:   {request: func(string) kmsg.Request { return describeGroup("app") }},
	kmsg.DescribeConfigs:  {request: func(t string) kmsg.Request { return describeConfigs(t) }, missing: 3, needs: []string{"R", "W"}},
	kmsg.CreatePartitions: {request: func(t string) kmsg.Request { return validateGrowth(t, 9) }, missing: 3, needs: []string{"CRcw"}},
	kmsg.CreateTopics:     {request: func(t string) kmsg.Request { return createTopic(t, 1) }, done: 36, needs: []string{"CRcw"}},
	kmsg.DeleteTopics:     {request: func(t string) kmsg.Request { return deleteTopic(t) }, missing: 3, needs: []string{"CRcw"}},
	kmsg.AlterConfigs:     {request: func(t string) kmsg.Request { return alterConfigs(t, "flush.ms=7") }, missing: 3, needs: []string{"CRcw"}},
	kmsg.DeleteRecords:    {request: func(t string) kmsg.Request { return deleteRecords(t, 1) }, missing: 3, needs: []string{"CRcw"}},
	kmsg.DescribeACLs:     {request: func(string) kmsg.Request { return &kmsg.DescribeACLsRequest{Version: 3} }, done: 54, missing: 54},
	kmsg.CreateACLs: {request: func(string) kmsg.Request {
		return &kmsg.CreateACLsRequest{Version: 3, Creations: []kmsg.CreateACLsRequestCreation{{}}}
	}, done: 54, missing: 54},
	kmsg.DeleteACLs: {request: func(string) kmsg.Request {
		return &kmsg.DeleteACLsRequest{Version: 3, Filters: []kmsg.DeleteACLsRequestFilter{{}}}
	}, done: 54, missing: 54},

	kmsg.ConsumerGroupHeartbeat:     {request: func(t string) kmsg.Request { return new(conn).consumer("of-"+t, t).join() }, needs: []string{"r"}},
	kmsg.ConsumerGroupDescribe:      {request: func(string) kmsg.Request { return describeConsumerGroup("app") }, done: 69, missing: 69},
	kmsg.IncrementalAlterConfigs:    {request: func(t string) kmsg.Request { return editConfigs(t, "flush.ms=7") }, missing: 3, needs: []string{"CRcw"}},
	kmsg.AlterPartitionAssignments:  {request: func(t string) kmsg.Request { return reassign(t, 1) }, done: 38, missing: 38},
	kmsg.ListPartitionReassignments: {request: func(string) kmsg.Request { return &kmsg.ListPartitionReassignmentsRequest{} }},

	// No user of these tests may manage others; see TestScramCredentials.
	kmsg.DescribeUserSCRAMCredentials: {request: func(string) kmsg.Request { return describeKeys() }, done: 31, missing: 31},
	kmsg.AlterUserSCRAMCredentials:    {request: func(string) kmsg.Request { return deleteKeys("guest", sha256Keys) }, done: 31, missing: 31},
	kmsg.DescribeClientQuotas:         {request: func(string) kmsg.Request { return &kmsg.DescribeClientQuotasRequest{} }},
}

var loginCalls = []kmsg.Key{kmsg.ApiVersions, kmsg.SASLHandshake, kmsg.SASLAuthenticate}

func (c *conn) announced() map[kmsg.Key]kmsg.ApiVersionsResponseApiKey {
	c.t.Helper()
	all := map[kmsg.Key]kmsg.ApiVersionsResponseApiKey{}
	for _, k := range c.want(0, &kmsg.ApiVersionsRequest{}).(*kmsg.ApiVersionsResponse).ApiKeys {
		all[kmsg.Key(k.ApiKey)] = k
	}
	return all
}

// eachCall runs a subtest for each announced call that needs a login. The call's name is free for a topic.
func eachCall(t *testing.T, n *harness.Node, test func(t *testing.T, name string, x call)) {
	announced := dial(t, n).announced()
	same(t, "the number of announced calls", len(announced), len(calls)+len(loginCalls))
	for _, key := range slices.Sorted(maps.Keys(announced)) {
		if x, known := calls[key]; known {
			t.Run(key.Name(), func(t *testing.T) { test(t, key.Name(), x) })
		} else if !slices.Contains(loginCalls, key) {
			t.Errorf("the table calls lacks %s", key.Name())
		}
	}
}

func TestCalls_workInEachAnnouncedVersion(t *testing.T) {
	n, first := start(t, "--kafka-auto-create=off")
	announced := first.announced()
	eachCall(t, n, func(t *testing.T, name string, x call) {
		c := dial(t, n)
		versions := announced[kmsg.Key(x.request(name).Key())]
		for version := versions.MinVersion; version <= versions.MaxVersion; version++ {
			topic := fmt.Sprint(name, version)
			q := x.request(topic)
			q.SetVersion(version)
			if kmsg.Key(q.Key()) == kmsg.Produce && version < 3 {
				c.want(35, q)
				continue
			}
			c.want(x.missing, q)
			c.ask(createTopic(topic, 1))
			c.store(topic, "a", "b")
			c.want(0, commit("app", topic, 2))
			wantEffect(c, topic, c.want(x.done, q))
		}
		q := x.request(name)
		q.SetVersion(versions.MaxVersion + 1)
		c.send(q)
		c.wantClosed()
	})
	awaitLog(t, n, "Kafka 0.10")
	same(t, "the oldest version of Produce", announced[kmsg.Produce].MinVersion, 0)
}

// wantEffect checks a call on a topic with two records, both of which the group "app" had read.
func wantEffect(c *conn, topic string, answer kmsg.Response) {
	t := c.t
	switch a := answer.(type) {
	case *kmsg.MetadataResponse:
		same(t, "the leader", a.Topics[0].Partitions[0].Leader, a.Brokers[0].NodeID)
		same(t, "the leader epoch", a.Topics[0].Partitions[0].LeaderEpoch, -1)
	case *kmsg.FindCoordinatorResponse:
		same(t, "the port", int(a.Port), c.RemoteAddr().(*net.TCPAddr).Port)
	case *kmsg.DescribeClusterResponse:
		same(t, "the port", int(a.Brokers[0].Port), c.RemoteAddr().(*net.TCPAddr).Port)
	case *kmsg.InitProducerIDResponse:
		c.want(0, produce(topic, sequenced(a.ProducerID, 0, "c")))
		c.want(45, produce(topic, sequenced(a.ProducerID, 0, "c", "d")))
	case *kmsg.ProduceResponse:
		c.wantLog(topic, produced(a)[0].BaseOffset, "2:new")
	case *kmsg.FetchResponse:
		same(t, "V1: records", listed(recordsOf(t, fetched(a)[0])), "0:a 1:b")
		same(t, "the high watermark", fetched(a)[0].HighWatermark, 2)
		same(t, "the last stable offset", fetched(a)[0].LastStableOffset, 2)
		same(t, "the session", a.SessionID, 0)
	case *kmsg.ListOffsetsResponse:
		same(t, "K4: the end", a.Topics[0].Partitions[0].Offset, 2)
	case *kmsg.OffsetCommitResponse:
		c.wantPosition("app", topic, 1)
	case *kmsg.OffsetFetchResponse:
		same(t, "K4: the offset", positions(a), topic+"/0=2")
	case *kmsg.JoinGroupResponse:
		m := &member{conn: c, group: "of-" + topic, id: a.MemberID, generation: a.Generation}
		same(t, "the assignment", m.sync(), topic+"/0")
	case *kmsg.ListGroupsResponse:
		same(t, "app is listed", slices.ContainsFunc(a.Groups, func(g kmsg.ListGroupsResponseGroup) bool { return g.Group == "app" }), true)
	case *kmsg.DescribeGroupsResponse:
		same(t, "the state", a.Groups[0].State, "Empty")
	case *kmsg.DescribeConfigsResponse:
		same(t, "cleanup.policy", *a.Resources[0].Configs[0].Value, "delete")
	case *kmsg.AlterConfigsResponse, *kmsg.IncrementalAlterConfigsResponse:
		same(t, "the configs", c.declared(topic), "flush.ms=7")
	case *kmsg.DeleteRecordsResponse:
		same(t, "the low watermark", a.Topics[0].Partitions[0].LowWatermark, 1)
		same(t, "the start", c.offset(topic, earliest), 1)
	case *kmsg.DescribeACLsResponse:
		says(t, a.ErrorMessage, "millrace permission")
	case *kmsg.DeleteTopicsResponse:
		c.want(3, metadata(topic))
	}
}

func TestCalls_ofTheLoginWorkInEachVersion(t *testing.T) {
	n, c := start(t, "--kafka-anonymous-user=none")
	announced := c.announced()
	c.send(&kmsg.ApiVersionsRequest{Version: announced[kmsg.ApiVersions].MaxVersion + 1})
	a := c.receive(&kmsg.ApiVersionsRequest{}).(*kmsg.ApiVersionsResponse)
	same(t, "the code for a newer ApiVersions", a.ErrorCode, 35)
	same(t, "its calls", len(a.ApiKeys), len(announced))
	for version := range announced[kmsg.ApiVersions].MaxVersion + 1 {
		c.want(0, &kmsg.ApiVersionsRequest{Version: version, ClientSoftwareName: "test", ClientSoftwareVersion: "1"})
	}

	// After version 0, the token has no header. kafka-python 2.0.2 logs in only in this way.
	token := []byte("guest\x00guest\x00guest")
	c.want(0, &kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"})
	c.write(sized(token))
	body, err := c.read(hangs)
	harness.Must(t, err)
	same(t, "the answer to a bare token", string(body), "")
	c.create("orders", 1)

	same(t, "the newest SaslHandshake", announced[kmsg.SASLHandshake].MaxVersion, 1)
	for version := range announced[kmsg.SASLAuthenticate].MaxVersion + 1 {
		c := dial(t, n)
		c.want(0, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})
		c.want(0, &kmsg.SASLAuthenticateRequest{Version: version, SASLAuthBytes: token})
		same(t, "topics", c.topics(), "orders")
	}
	c.send(kmsg.NewPtrElectLeadersRequest())
	c.wantClosed()
	awaitLog(t, n, "ElectLeaders")
}
