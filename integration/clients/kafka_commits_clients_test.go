package clients

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/kafkaforms"
)

// A commitClient commits for one group, in all partitions of countedTopic. Its client id is the group's name.
// Its errors are those that the library passes on to its application.
type commitClient interface {
	commit(groupPosition) error
	// fetch returns a position for each partition.
	fetch() ([]groupPosition, error)
}

type groupPosition struct {
	offset   int64
	metadata string
}

// A javaCommitClient is the Java application in the role commit, which makes it the group's member.
type javaCommitClient struct{ process *process }

func startJavaCommitClient(t *testing.T, p countingProgram, addrs []string, group string) javaCommitClient {
	return javaCommitClient{program{language: p.language, dir: p.dir, env: p.environment(addrs)}.start(t, group, "ROLE=commit", "TOPICS="+countedTopic, "GROUP="+group)}
}

// ask returns the words behind "done".
func (c javaCommitClient) ask(words ...any) ([]string, error) {
	if _, err := fmt.Fprintln(c.process.input, words...); err != nil {
		return nil, err
	}
	select {
	case line := <-c.process.lines:
		if rest, done := strings.CutPrefix(line, "done"); done {
			return strings.Fields(rest), nil
		}
		return nil, fmt.Errorf("the application says %q", line)
	case <-time.After(hangs):
		return nil, fmt.Errorf("the application has not answered for %v", hangs)
	}
}

func (c javaCommitClient) commit(p groupPosition) error {
	_, err := c.ask("commit", p.offset, p.metadata)
	return err
}

func (c javaCommitClient) fetch() ([]groupPosition, error) {
	words, err := c.ask("fetch")
	positions := make([]groupPosition, len(words))
	for i, word := range words {
		offset, metadata, _ := strings.Cut(word, ":")
		positions[i].metadata = metadata
		if _, err := fmt.Sscan(offset, &positions[i].offset); err != nil {
			return nil, err
		}
	}
	return positions, err
}

// A franzCommitClient commits without joining its group, as stream processors do.
type franzCommitClient struct {
	ctx    context.Context
	client *kgo.Client
	group  string
}

// newFranzCommitClient gives the client a seed that is always up. franz-go gives a commit up unsent if two searches for
// the coordinator are refused in a row, and it could choose a stopped node both as a broker and as a seed.
func newFranzCommitClient(t *testing.T, c *ruleCluster, group string) franzCommitClient {
	client, err := kgo.NewClient(kgo.SeedBrokers(anyNode), kgo.ClientID(group), c.dialer(group))
	harness.Must(t, err)
	t.Cleanup(client.Close)
	return franzCommitClient{ctx: t.Context(), client: client, group: group}
}

func (c franzCommitClient) commit(p groupPosition) error {
	topic := kmsg.OffsetCommitRequestTopic{Topic: countedTopic}
	for partition := range int32(topicPartitions) {
		topic.Partitions = append(topic.Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: partition, Offset: p.offset, LeaderEpoch: -1, Metadata: &p.metadata})
	}
	request := kmsg.NewPtrOffsetCommitRequest()
	request.Group = c.group
	request.Topics = []kmsg.OffsetCommitRequestTopic{topic}
	answer, err := request.RequestWith(c.ctx, c.client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(ruleCode(answer))
}

// A retryingBroker connects again if its connection has ended.
type retryingBroker struct{ broker *kgo.Broker }

func (b retryingBroker) Request(ctx context.Context, request kmsg.Request) (kmsg.Response, error) {
	return b.broker.RetriableRequest(ctx, request)
}

func (c franzCommitClient) fetch() (positions []groupPosition, err error) {
	topic := kmsg.OffsetFetchRequestTopic{Topic: countedTopic}
	for partition := range int32(topicPartitions) {
		topic.Partitions = append(topic.Partitions, partition)
	}
	request := kmsg.OffsetFetchRequest{Group: c.group, Topics: []kmsg.OffsetFetchRequestTopic{topic}}
	answer, err := request.RequestWith(c.ctx, c.client)
	// franz-go looks for another coordinator if a commit's connection is refused, but not if this call's is.
	if errors.Is(err, syscall.ECONNREFUSED) {
		answer, err = request.RequestWith(c.ctx, kafkaforms.Broker{Requestor: retryingBroker{c.client.SeedBrokers()[0]}})
	}
	if err != nil {
		return nil, err
	}
	code := answer.ErrorCode
	for _, topic := range answer.Topics {
		for _, p := range topic.Partitions {
			code = cmp.Or(code, p.ErrorCode)
			positions = append(positions, groupPosition{offset: p.Offset, metadata: *cmp.Or(p.Metadata, new(""))})
		}
	}
	return positions, kerr.ErrorForCode(code)
}
