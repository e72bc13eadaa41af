package whole

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file checks the part of K14 that concerns what clients learn of the cluster.

// describeTopics asks for no topic if none is given.
func (c *trialConn) describeTopics(allowsCreation bool, names ...string) *kmsg.MetadataResponse {
	q := &kmsg.MetadataRequest{Version: 4, AllowAutoTopicCreation: allowsCreation, Topics: []kmsg.MetadataRequestTopic{}}
	for _, name := range names {
		q.Topics = append(q.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	a := exchange[*kmsg.MetadataResponse](c, q)
	c.check(len(a.Topics) == len(names), "Metadata for %v has %d topics", names, len(a.Topics))
	return a
}

// describeTopic uses the newest version.
func (c *trialConn) describeTopic(name string) kmsg.MetadataResponseTopic {
	q := &kmsg.MetadataRequest{Version: servedVersions[kmsg.Metadata].newest, Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}}
	a := exchange[*kmsg.MetadataResponse](c, q)
	c.check(len(a.Topics) == 1 && *a.Topics[0].Topic == name, "Metadata for %s has %+v", name, a.Topics)
	return a.Topics[0]
}

func (c *trialConn) topicError(name string) error {
	return kerr.ErrorForCode(c.describeTopic(name).ErrorCode)
}

// expectTopics checks the list of all topics, with the number of partitions of each.
func (c *trialConn) expectTopics(want map[string]int) *kmsg.MetadataResponse {
	a := exchange[*kmsg.MetadataResponse](c, &kmsg.MetadataRequest{AllowAutoTopicCreation: true})
	got := map[string]int{}
	for _, t := range a.Topics {
		c.check(t.ErrorCode == 0 && !t.IsInternal, "the list of topics has %+v", t)
		got[*t.Topic] += len(t.Partitions)
	}
	c.check(maps.Equal(got, want), "the topics are %v, not %v", got, want)
	return a
}

// brokersIn returns the addresses by id, and checks that they are those of the running nodes.
func (t *callTrial) brokersIn(a *kmsg.MetadataResponse) map[int32]string {
	brokers := map[int32]string{}
	for _, b := range a.Brokers {
		t.check(b.NodeID >= 0, "a broker has the id %d", b.NodeID)
		brokers[b.NodeID] = fmt.Sprint(b.Host, ":", b.Port)
	}
	want := slices.Sorted(slices.Values(t.seeds))
	if t.app.oneAddress {
		want = []string{address(balancerMachine, kafkaPort)}
	}
	t.check(len(a.Brokers) == len(want) && slices.Equal(slices.Sorted(maps.Values(brokers)), want), "the brokers are %+v, not %v", a.Brokers, want)
	t.check(a.Version == 0 || brokers[a.ControllerID] != "", "the controller %d is none of %v", a.ControllerID, brokers)
	return brokers
}

func (t *callTrial) metadata() {
	c := t.connect()
	c.newTopic("wide", 4)
	c.newStream("plain", "--replicas 1")
	clusters := map[string]bool{}
	ids := map[[16]byte]string{}
	for _, c := range t.connectToAll() {
		c.eachVersion(kmsg.Metadata, func(version int16) {
			a := c.expectTopics(map[string]int{"wide": 4, "plain": 1})
			brokers := t.brokersIn(a)
			for _, topic := range a.Topics {
				t.checkPartitions(topic, brokers)
				if version >= 10 {
					ids[topic.TopicID] = *topic.Topic
				}
			}
			if version >= 2 {
				t.check(a.ClusterID != nil && *a.ClusterID != "", "the cluster has no id")
				clusters[*a.ClusterID] = true
			}
			if version >= 1 {
				c.describeTopics(false)
			}
		})
	}
	t.check(len(clusters) == 1 && len(ids) == 2 && ids[[16]byte{}] == "", "the nodes give the cluster the ids %v, and two topics %v", clusters, ids)
	t.coordinators()
	t.clusterDescriptions()
	t.autoCreation()
}

func (t *callTrial) checkPartitions(topic kmsg.MetadataResponseTopic, brokers map[int32]string) {
	for i, p := range topic.Partitions {
		name := *topic.Topic
		if name == "wide" {
			name = partitionName(name, i)
		}
		stream := t.stream(name)
		leader := address(nodeNumber(string(stream.Leader.Node)), kafkaPort)
		if t.app.oneAddress {
			leader = address(balancerMachine, kafkaPort)
		}
		isLed := p.Partition == int32(i) && p.ErrorCode == 0 && brokers[p.Leader] == leader && p.LeaderEpoch == -1
		isWhole := len(p.Replicas) == len(stream.Replicas) && len(p.ISR) == len(p.Replicas) && len(p.OfflineReplicas) == 0
		t.check(isLed && isWhole && slices.Contains(p.ISR, p.Leader), "%s has %d replicas and its leader at %s, but Metadata says %+v with %v", name, len(stream.Replicas), leader, p, brokers)
	}
}

// coordinators checks that all nodes name the same listed broker.
func (t *callTrial) coordinators() {
	conns := t.connectToAll()
	brokers := t.brokersIn(conns[0].describeTopics(false))
	for i := range 8 {
		named := map[int32]bool{}
		for _, c := range conns {
			a := exchange[*kmsg.FindCoordinatorResponse](c, &kmsg.FindCoordinatorRequest{CoordinatorKey: fmt.Sprint("group-", i)})
			t.check(a.ErrorCode == 0 && brokers[a.NodeID] == fmt.Sprint(a.Host, ":", a.Port), "the coordinator %+v is none of %v", a, brokers)
			named[a.NodeID] = true
		}
		t.check(len(named) == 1, "the nodes name the coordinators %v", named)
	}
	const resolvedMax = 10_000
	keys := []string{"0"}
	for i := range resolvedMax + 1 {
		keys = append(keys, fmt.Sprint(i))
	}
	many := exchange[*kmsg.FindCoordinatorResponse](conns[0], &kmsg.FindCoordinatorRequest{Version: 4, CoordinatorKeys: keys}).Coordinators
	t.check(len(many) == resolvedMax+1, "%d keys get %d answers", resolvedMax+1, len(many))
	for _, i := range []int{0, 1, 2, resolvedMax - 1} {
		alone := exchange[*kmsg.FindCoordinatorResponse](conns[0], &kmsg.FindCoordinatorRequest{CoordinatorKey: fmt.Sprint(i)})
		t.check(many[i].Key == fmt.Sprint(i) && many[i].ErrorCode == 0 && many[i].NodeID == alone.NodeID, "key %d gives %+v in a list, and %+v alone", i, many[i], alone)
	}
	t.expect("a key beyond the limit", kerr.ErrorForCode(many[resolvedMax].ErrorCode), kerr.CoordinatorNotAvailable)
}

// clusterDescriptions checks that DescribeCluster agrees with Metadata.
func (t *callTrial) clusterDescriptions() {
	c := t.connect()
	want := c.describeTopics(false)
	c.eachVersion(kmsg.DescribeCluster, func(int16) {
		a := exchange[*kmsg.DescribeClusterResponse](c, &kmsg.DescribeClusterRequest{EndpointType: 1, IncludeFencedBrokers: true})
		agrees := slices.EqualFunc(a.Brokers, want.Brokers, func(x kmsg.DescribeClusterResponseBroker, y kmsg.MetadataResponseBroker) bool {
			return x.NodeID == y.NodeID && x.Host == y.Host && x.Port == y.Port && !x.IsFenced
		})
		t.check(a.ErrorCode == 0 && agrees && a.ClusterID == *want.ClusterID && a.ControllerID == want.ControllerID, "DescribeCluster gives %+v, and Metadata %+v", a, want)
	})
	controllers := exchange[*kmsg.DescribeClusterResponse](c, &kmsg.DescribeClusterRequest{Version: 1, EndpointType: 2})
	t.expect("DescribeCluster for controllers", kerr.ErrorForCode(controllers.ErrorCode), kerr.MismatchedEndpointType)
}

// describeByID sends an empty name with each id, as Java does.
func (c *trialConn) describeByID(ids ...[16]byte) []kmsg.MetadataResponseTopic {
	q := &kmsg.MetadataRequest{Version: 12, AllowAutoTopicCreation: true}
	for _, id := range ids {
		q.Topics = append(q.Topics, kmsg.MetadataRequestTopic{Topic: new(""), TopicID: id})
	}
	return exchange[*kmsg.MetadataResponse](c, q).Topics
}

func (c *trialConn) expectUnknownID(what string, id [16]byte) {
	got := c.describeByID(id)[0]
	c.expect(what, kerr.ErrorForCode(got.ErrorCode), kerr.UnknownTopicID)
	c.check(got.Topic == nil && got.TopicID == id && len(got.Partitions) == 0, "%s gives %+v", what, got)
}

// topicIDs checks that an id describes its topic through every node at once, and deletes nothing.
func (t *callTrial) topicIDs() {
	conns := t.connectToAll()
	c := conns[0]
	c.newStream("plain", "")
	plain := c.describeTopic("plain").TopicID
	created := exchange[*kmsg.CreateTopicsResponse](c, &kmsg.CreateTopicsRequest{
		Version: 7, TimeoutMillis: 10_000, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "wide", NumPartitions: 2, ReplicationFactor: -1}},
	})
	wide := created.Topics[0].TopicID
	for _, c := range slices.Backward(conns) {
		got := c.describeByID(wide, plain, wide)
		t.check(len(got) == 2 && got[0].ErrorCode == 0 && got[1].ErrorCode == 0, "Metadata for two ids gives %+v", got)
		t.check(*got[0].Topic == "wide" && got[0].TopicID == wide && len(got[0].Partitions) == 2 && *got[1].Topic == "plain", "Metadata for two ids gives %+v", got)
	}
	c.expectUnknownID("Metadata for an unknown id", [16]byte{1})
	byID := exchange[*kmsg.DeleteTopicsResponse](c, &kmsg.DeleteTopicsRequest{Version: 6, Topics: []kmsg.DeleteTopicsRequestTopic{{TopicID: wide}}}).Topics[0]
	t.check(byID.ErrorCode == kerr.InvalidRequest.Code && byID.TopicID == wide, "a deletion by id gives %+v", byID)
	c.expectTopics(map[string]int{"wide": 2, "plain": 1})
	t.expect("a deletion", c.deleteTopic("wide"), nil)
	c.expectUnknownID("Metadata for a deleted topic's id", wide)
}

// autoCreation needs both the setting and the client's consent. Versions below 4 always consent.
func (t *callTrial) autoCreation() {
	c := t.connect()
	t.expect("Metadata for a missing topic", kerr.ErrorForCode(c.describeTopics(false, "unwanted").Topics[0].ErrorCode), kerr.UnknownTopicOrPartition)
	c.describeTopics(true, "wanted")
	c.pinned[kmsg.Metadata] = 3
	c.describeTopics(false, "old")
	time.Sleep(spreadTime)
	want := map[string]int{"wide": 4, "plain": 1}
	if t.app.autoCreates() {
		want["wanted"] = 1
		want["old"] = 1
	}
	t.connect().expectTopics(want)
}

// topicNames checks which streams are topics.
func (t *callTrial) topicNames() {
	c := t.connect()
	orders := c.newTopic("orders", 2)
	for _, line := range []string{
		"stream create orders-7", "stream create a:b", "super create regions --binding-keys eu,us",
		"exchange create fan", "exchange bind fan orders-7 --binding-key 0 --yes", "super create holed --partitions 3", "exchange unbind holed holed-1 --binding-key 1 --yes",
	} {
		t.operate("%s --vhost %s", line, t.vhost)
	}
	c.expectTopics(map[string]int{"orders": 2, "orders-7": 1, "regions": 2, "holed-0": 1, "holed-1": 1, "holed-2": 1})
	for _, name := range []string{"orders-1", "holed", "no spaces"} {
		t.expect("Metadata for "+name, kerr.ErrorForCode(c.describeTopics(true, name).Topics[0].ErrorCode), kerr.InvalidTopicException)
	}
	batch := newBatch(anySamples(1))
	for _, p := range []topicPartition{{topic: "orders-1"}, {topic: "holed", number: 1}, {topic: "regions"}} {
		t.expect(fmt.Sprint("a batch for ", p), c.produce(p.gets(batch)).err, kerr.InvalidTopicException)
	}
	t.expect("a Fetch of a partition by its own name", c.fetch(topicPartition{topic: "orders-1"}.at(0)).err, kerr.InvalidTopicException)
	us := &expectedLog{topicPartition: topicPartition{topic: "regions-us"}}
	c.awaitLeaders(us)
	c.write(us, anySamples(2))
	us.topicPartition = topicPartition{topic: "regions", number: 1}
	c.expectLog(us, 0)
	c.write(orders[1], anySamples(3))
	stored, err := readLog(t.streamConfig(), "orders-1")
	t.check(err == nil && len(stored.entries) == 3, "after three records for partition 1, orders-1 has %d: %v", len(stored.entries), err)
}

func (t *callTrial) servedCalls() {
	c := t.dialNode(t.anyNode())
	c.eachVersion(kmsg.ApiVersions, func(int16) {
		a := exchange[*kmsg.ApiVersionsResponse](c, &kmsg.ApiVersionsRequest{ClientSoftwareName: "trial", ClientSoftwareVersion: "1"})
		t.expect("ApiVersions", kerr.ErrorForCode(a.ErrorCode), nil)
		for key, want := range servedVersions {
			t.check(slices.ContainsFunc(a.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool {
				return k.ApiKey == int16(key) && k.MinVersion <= want.oldest && k.MaxVersion >= want.newest
			}), "ApiVersions lacks %s in the versions %v", key.Name(), want)
		}
	})
	t.expect("a request of the future", c.send(&kmsg.ApiVersionsRequest{Version: 99}), nil)
	c.pending[0].SetVersion(0)
	a := nextAnswer[*kmsg.ApiVersionsResponse](c)
	t.check(a.ErrorCode == kerr.UnsupportedVersion.Code && len(a.ApiKeys) > 0, "a newer client's ApiVersions gives %+v", a)
	t.expect("a login after that", c.logIn("", t.vhost+":"+t.vhost, t.vhost), nil)
	t.expect("a call that is not served", c.send(&kmsg.AddOffsetsToTxnRequest{}), nil)
	c.expectDisconnect("a call that is not served")
}
