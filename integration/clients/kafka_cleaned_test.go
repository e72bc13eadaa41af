package clients

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/internal/nettest"
)

// Each of Kafka's libraries reads a cleaned topic from its start to its end, and then gets the next record.
func TestCleanedTopic_kafkaLibraries(t *testing.T) {
	forLibrarySets(t, func(t *testing.T, programs []countingProgram) {
		c := harness.StartCluster(t, 1, harness.WithKafka, "--retention-interval=200ms")
		operator := rig.Site{T: t, Node: c.Nodes[0]}
		operator.StartCommand(t, strings.NewReader(countingPassword+"\n"), "user", "add", countingUser).Finish().Want(0)
		operator.Run("permission set "+countingUser, "--read", ".*", "--groups", ".*")
		open := func(options ...kgo.Opt) *kgo.Client { return dialAsKafkaGuest(t, c.KafkaAddrs(), options...) }
		survivors := rig.WriteCleanedTopic(t, c.Nodes[0], countedTopic, open)
		client := open()
		var groups []*countingGroup
		for _, p := range programs {
			commitStart(t, client, p.name)
			groups = append(groups, newCountingGroup(t, p, p.name, c.KafkaAddrs(), countedTopic))
			groups[len(groups)-1].startInstance()
		}
		wantAll := func() {
			var records []countedRecord
			for _, offset := range survivors {
				records = append(records, countedRecord{topic: countedTopic, offset: int64(offset), number: offset})
			}
			awaitHandled(t, groups, records)
		}
		wantAll()
		next := survivors[len(survivors)-1] + 1
		harness.Must(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: countedTopic, Key: []byte("next"), Value: fmt.Append(nil, next)}).FirstErr())
		survivors = append(survivors, next)
		wantAll()
		stopApplications(t, groups)
		for _, g := range groups {
			if got := g.deliveries(); got != len(survivors) {
				t.Errorf("T3: %s has got %d records, and not %d", g.program, got, len(survivors))
			}
			t.Logf("FIGURE %s: %s has read the %d records that are left of %d", t.Name(), g.program, len(survivors), next+1)
		}
	})
}

// commitStart makes a group begin at offset 0, whatever its library's default.
func commitStart(t *testing.T, client *kgo.Client, group string) {
	request := kmsg.NewOffsetCommitRequest()
	request.Group = group
	request.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: countedTopic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{kmsg.NewOffsetCommitRequestTopicPartition()}}}
	answer, err := request.RequestWith(t.Context(), client)
	harness.Must(t, err)
	harness.Must(t, kerr.ErrorForCode(answer.Topics[0].Partitions[0].ErrorCode))
}

// With their default credit, RabbitMQ's stream and AMQP clients read a cleaned topic, from its start and from a removed offset.
func TestCleanedTopic_rabbitMQClients(t *testing.T) {
	harness.LongCase(t)
	n := harness.Start(t, harness.WithKafka, "--retention-interval=200ms", "--amqp-addr", nettest.FreeAddress(t))
	survivors := rig.WriteCleanedTopic(t, n, "table", func(options ...kgo.Opt) *kgo.Client { return rig.KafkaClient(t, n, options...) })
	middle := len(survivors) / 2
	for survivors[middle-1]+1 == survivors[middle] {
		middle++
	}
	for _, l := range slices.Concat(languages, amqpLibraries[:1]) {
		t.Run(l.name, func(t *testing.T) {
			skipUnlessChosen(t, l.name)
			p := l.install(t)
			addr := n.Stream
			if l.name == amqpLibraries[0].name {
				addr = n.AMQP
				p.env = []string{"PASSIVE=1"} // its declaration has a limit that the topic lacks
			}
			read := func(offsets []int) {
				consumer := p.playOn(t, "table-0", "consume", addr)
				defer consumer.kill()
				for _, offset := range offsets {
					consumer.expect(fmt.Sprintf("message table-0 %d %d", offset, offset))
				}
			}
			read(survivors)
			p.env = append(p.env, fmt.Sprint("OFFSET=", survivors[middle]-1))
			read(survivors[middle:])
		})
	}
}

// cleanEagerly makes the cleaner follow each write to the platform's compact topics, as it does in a busy application.
func (p *platform) cleanEagerly() {
	if p.millrace == nil {
		return
	}
	p.operator().Run("user tags guest administrator kafka-alter")
	client := p.dial()
	defer client.Close()
	for _, s := range p.compactStreams() {
		resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: s.Name[:strings.LastIndex(s.Name, "-")]}
		resource.Configs = []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "segment.ms", Value: new("1000")}, {Name: "min.cleanable.dirty.ratio", Value: new("0")}}
		rig.Retry(p.t, countedWithin, func() error {
			answer, err := (&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}}).RequestWith(p.t.Context(), client)
			if err != nil {
				return err
			}
			return kerr.ErrorForCode(answer.Resources[0].ErrorCode)
		})
	}
}

func (p *platform) compactStreams() []admin.Stream {
	return slices.DeleteFunc(rig.GetJSON[[]admin.Stream](p.t, p.millrace.Nodes[0], "/api/v1/streams"), func(s admin.Stream) bool { return !s.Compact })
}

// awaitCleaned waits until the compact topics have lost more than so many records.
func (p *platform) awaitCleaned(than uint64) {
	if p.millrace == nil {
		return
	}
	var left, all uint64
	rig.Retry(p.t, countedWithin, func() error {
		left, all = 0, 0
		for _, s := range p.compactStreams() {
			s = rig.GetJSON[admin.Stream](p.t, p.millrace.Nodes[0], "/api/v1/streams/%2F/"+s.Name)
			left += s.Messages
			all += s.NextOffset - s.FirstOffset
		}
		if all-left <= than {
			return fmt.Errorf("the compact topics have %d of %d records", left, all)
		}
		return nil
	})
	p.t.Logf("FIGURE %s: the compact topics have %d of %d records left", p.t.Name(), left, all)
}
