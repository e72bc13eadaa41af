package clients

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// The users of the tools that manage topics. Both have every permission, and countingPassword.
const (
	taggedUser   = "platform" // has the tag kafka-alter
	untaggedUser = "intern"
)

// A managedCluster is three nodes of Kafka or of Millrace that demand logins. Its methods prepare and inspect the
// topics through franz-go, so that no test has to believe a tool's own account.
type managedCluster struct {
	t        *testing.T
	addrs    []string
	client   *kgo.Client
	millrace *harness.Cluster // nil on Kafka
}

func needKafkaTools(t *testing.T) {
	harness.LongCase(t)
	skipUnlessChosen(t, "kafka-tools")
}

// onKafkaAndMillrace runs a test on both. The run on Kafka shows that the test expects what Kafka does.
func onKafkaAndMillrace(t *testing.T, test func(*testing.T, managedCluster)) {
	t.Run("on-kafka", func(t *testing.T) { test(t, manageKafka(t)) })
	t.Run("on-millrace", func(t *testing.T) { test(t, manageMillrace(t)) })
}

func manageKafka(t *testing.T) managedCluster {
	c := managedCluster{t: t}
	settings := harness.KafkaLogins(taggedUser, countingPassword) + "offsets.topic.num.partitions=3\nauto.create.topics.enable=false\n"
	for id, node := range harness.PrepareKafka(t, harness.Kafka4, 3, settings) {
		n := &controlNode{KafkaNode: node, t: t, log: createCountingLog(t, fmt.Sprint("kafka-", id))}
		n.Restart()
		t.Cleanup(n.Kill)
		c.addrs = append(c.addrs, n.Addr)
	}
	c.client = dialAsKafkaGuest(t, c.addrs)
	for i, seed := range c.client.SeedBrokers() {
		rig.Retry(t, countedWithin, func() error {
			answer, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), seed)
			if err == nil && len(answer.Brokers) < 3 {
				return fmt.Errorf("%s knows only %d brokers", c.addrs[i], len(answer.Brokers))
			}
			return err
		})
	}
	return c
}

func manageMillrace(t *testing.T) managedCluster {
	cluster := harness.StartCluster(t, 3, harness.WithKafka)
	for _, line := range []string{taggedUser + " --tags kafka-alter", untaggedUser} {
		cluster.Nodes[0].StartCommand(t, strings.NewReader(countingPassword+"\n"), strings.Fields("user add "+line)...).Finish().Want(0)
	}
	for _, n := range cluster.Nodes { // so that all of them know
		for _, user := range []string{taggedUser, untaggedUser} {
			n.Run(t, "permission", "set", user, "--configure", ".*", "--write", ".*", "--read", ".*").Want(0)
		}
	}
	addrs := cluster.KafkaAddrs()
	return managedCluster{t: t, addrs: addrs, millrace: cluster, client: dialAsKafkaGuest(t, addrs)}
}

// env tells a program where and how to log in.
func (c managedCluster) env(user string) []string {
	return []string{"BROKERS=" + strings.Join(c.addrs, ","), "LOGIN=" + user, "PASSWORD=" + countingPassword}
}

// operate runs a command of Millrace, which must succeed and print part.
func (c managedCluster) operate(line, part string) {
	c.t.Helper()
	rig.WantCommand(c.t, c.millrace.Nodes[0], line, 0, part)
}

// A managedTopic has three replicas of each partition.
type managedTopic struct {
	name       string
	partitions int
	configs    map[string]string // only the declared ones
}

// with returns a changed copy. The configs are names and values in turn, and an empty value removes a config.
func (m managedTopic) with(partitions int, configs ...string) managedTopic {
	changed := managedTopic{name: m.name, partitions: partitions, configs: map[string]string{}}
	maps.Copy(changed.configs, m.configs)
	for i := 0; i < len(configs); i += 2 {
		changed.configs[configs[i]] = configs[i+1]
	}
	maps.DeleteFunc(changed.configs, func(_, value string) bool { return value == "" })
	return changed
}

// configList returns the configs as NAME=VALUE,NAME=VALUE.
func (m managedTopic) configList() string {
	var pairs []string
	for name, value := range m.configs {
		pairs = append(pairs, name+"="+value)
	}
	return strings.Join(pairs, ",")
}

func (c managedCluster) create(topic managedTopic) {
	c.t.Helper()
	wanted := kmsg.CreateTopicsRequestTopic{Topic: topic.name, NumPartitions: int32(topic.partitions), ReplicationFactor: 3}
	for name, value := range topic.configs {
		wanted.Configs = append(wanted.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: new(value)})
	}
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = append(request.Topics, wanted)
	answer, err := request.RequestWith(c.t.Context(), c.client)
	harness.Must(c.t, err)
	harness.Must(c.t, kerr.ErrorForCode(answer.Topics[0].ErrorCode))
	c.wantTopic(topic)
}

// wantTopic waits until every node describes a topic like this, because Kafka's brokers learn of a change one by one.
func (c managedCluster) wantTopic(want managedTopic) {
	c.t.Helper()
	for _, node := range c.client.SeedBrokers() {
		rig.Retry(c.t, hangs, func() error {
			got, err := describeManagedTopic(c.t.Context(), node, want.name)
			same := got.partitions == want.partitions && maps.Equal(got.configs, want.configs)
			if err == nil && !same {
				return fmt.Errorf("the topic is %v, want %v", got, want)
			}
			return err
		})
	}
}

func (c managedCluster) wantNoTopic(name string) {
	c.t.Helper()
	for _, node := range c.client.SeedBrokers() {
		rig.Within(c.t, name+" is unknown", hangs, func() bool {
			topic, err := topicMetadata(c.t.Context(), node, name)
			return err != nil && topic.ErrorCode == kerr.UnknownTopicOrPartition.Code
		})
	}
}

func topicMetadata(ctx context.Context, node kmsg.Requestor, name string) (kmsg.MetadataResponseTopic, error) {
	answer, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}}).RequestWith(ctx, node)
	if err != nil {
		return kmsg.MetadataResponseTopic{}, err
	}
	return answer.Topics[0], kerr.ErrorForCode(answer.Topics[0].ErrorCode)
}

func describeManagedTopic(ctx context.Context, node kmsg.Requestor, name string) (managedTopic, error) {
	metadata, err := topicMetadata(ctx, node, name)
	if err != nil {
		return managedTopic{}, err
	}
	for _, p := range metadata.Partitions {
		if len(p.Replicas) != 3 || p.Leader < 0 {
			return managedTopic{}, fmt.Errorf("a partition of %s is %+v", name, p)
		}
	}
	resources := []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name}}
	answer, err := (&kmsg.DescribeConfigsRequest{Resources: resources}).RequestWith(ctx, node)
	if err != nil {
		return managedTopic{}, err
	}
	topic := managedTopic{name: name, partitions: len(metadata.Partitions), configs: map[string]string{}}
	for _, config := range answer.Resources[0].Configs {
		if config.Source == kmsg.ConfigSourceDynamicTopicConfig {
			topic.configs[config.Name] = *config.Value
		}
	}
	return topic, kerr.ErrorForCode(answer.Resources[0].ErrorCode)
}

// filled is the number of records that fill gives each partition.
const filled = 50

func filledValue(partition int32, offset int64) string { return fmt.Sprint(partition, "@", offset) }

// fill gives records to the empty partitions of a topic, from the partition first on.
func (c managedCluster) fill(topic managedTopic, first int32) {
	c.t.Helper()
	var records []*kgo.Record
	for partition := first; int(partition) < topic.partitions; partition++ {
		for offset := range int64(filled) {
			records = append(records, &kgo.Record{Topic: topic.name, Partition: partition, Value: []byte(filledValue(partition, offset))})
		}
	}
	producer := dialAsKafkaGuest(c.t, c.addrs, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	defer producer.Close()
	harness.Must(c.t, producer.ProduceSync(c.t.Context(), records...).FirstErr())
}

// wantRecords checks that a new consumer gets exactly what fill wrote to each partition, from that partition's start on.
func (c managedCluster) wantRecords(topic string, starts ...int64) {
	c.t.Helper()
	consumer := dialAsKafkaGuest(c.t, c.addrs, kgo.ConsumeTopics(topic))
	defer consumer.Close()
	ctx, cancel := context.WithTimeout(c.t.Context(), hangs)
	defer cancel()
	next := append([]int64{}, starts...)
	var missing int64
	for _, start := range starts {
		missing += filled - start
	}
	for missing > 0 {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			c.t.Fatalf("%s was read up to %v, want %d on each partition: %v", topic, next, filled, err)
		}
		for _, r := range fetches.Records() {
			expected := int(r.Partition) < len(next) && r.Offset == next[r.Partition]
			if !expected || string(r.Value) != filledValue(r.Partition, r.Offset) {
				c.t.Fatalf("%s has %q at offset %d of partition %d, but the next offsets are %v", topic, r.Value, r.Offset, r.Partition, next)
			}
			next[r.Partition]++
			missing--
		}
	}
}

// commit stores an offset on every partition of the topics, for a group without members.
func (c managedCluster) commit(group string, offset int64, topics ...managedTopic) {
	c.t.Helper()
	request := kmsg.NewPtrOffsetCommitRequest()
	request.Group = group
	for _, topic := range topics {
		metadata, err := topicMetadata(c.t.Context(), c.client, topic.name)
		harness.Must(c.t, err)
		offsets := kmsg.OffsetCommitRequestTopic{Topic: topic.name, TopicID: metadata.TopicID}
		for partition := range int32(topic.partitions) {
			offsets.Partitions = append(offsets.Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: partition, Offset: offset, LeaderEpoch: -1})
		}
		request.Topics = append(request.Topics, offsets)
	}
	rig.Retry(c.t, hangs, func() error { // Kafka first has to create its topic of offsets
		answer, err := request.RequestWith(c.t.Context(), c.client)
		if err != nil {
			return err
		}
		for _, topic := range answer.Topics {
			for _, partition := range topic.Partitions {
				if err := kerr.ErrorForCode(partition.ErrorCode); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// wantCommits checks all offsets of a group.
func (c managedCluster) wantCommits(group string, want ...int64) {
	c.t.Helper()
	got, err := kafkaCommits(c.t.Context(), c.client, group)
	if err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
		c.t.Errorf("%s has the offsets %v (%v), want %v", group, got, err, want)
	}
}

func wantParts(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing from:\n%s", part, text)
		}
	}
}

// ask sends a line to a program, and returns the line that it answers with.
func (p *process) ask(words ...any) string {
	p.t.Helper()
	_, err := fmt.Fprintln(p.input, words...)
	harness.Must(p.t, err)
	return p.next()
}

// wantAnswer checks a program's whole answer to a line.
func (p *process) wantAnswer(line, want string) {
	p.t.Helper()
	if got := p.ask(line); got != want {
		p.t.Fatalf("%s answered %q with %q, want %q", p.name, line, got, want)
	}
}
