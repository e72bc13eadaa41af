//go:build cases

package kafka

import (
	"bufio"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/amqp091"
)

// This file has the requests that add partitions, delete offsets or list sizes, and the other ports' clients that stand in their way.

func validateGrowth(topic string, count int32) *kmsg.CreatePartitionsRequest {
	q := createPartitions(topic, count)
	q.ValidateOnly = true
	return q
}

func deleteGroups(groups ...string) *kmsg.DeleteGroupsRequest {
	return &kmsg.DeleteGroupsRequest{Version: 2, Groups: groups}
}

func offsetDelete(group, topic string, partitions ...int32) *kmsg.OffsetDeleteRequest {
	t := kmsg.OffsetDeleteRequestTopic{Topic: topic}
	for _, p := range partitions {
		t.Partitions = append(t.Partitions, kmsg.OffsetDeleteRequestTopicPartition{Partition: p})
	}
	return &kmsg.OffsetDeleteRequest{Group: group, Topics: []kmsg.OffsetDeleteRequestTopic{t}}
}

// deletionCodes shows the answer to a DeleteGroups as group!code, and that to an OffsetDelete as topic/partition!code.
func (c *conn) deletionCodes(q kmsg.Request) string {
	c.t.Helper()
	var list []string
	switch a := c.ask(q).(type) {
	case *kmsg.DeleteGroupsResponse:
		for _, g := range a.Groups {
			list = append(list, fmt.Sprintf("%s!%d", g.Group, g.ErrorCode))
		}
	case *kmsg.OffsetDeleteResponse:
		same(c.t, "the request's code", a.ErrorCode, 0)
		for _, t := range a.Topics {
			for _, p := range t.Partitions {
				list = append(list, fmt.Sprintf("%s/%d!%d", t.Topic, p.Partition, p.ErrorCode))
			}
		}
	}
	return strings.Join(list, " ")
}

// commitEach commits the offsets for the partitions from 0 on.
func (c *conn) commitEach(group, topic string, offsets ...int64) {
	c.t.Helper()
	q := commit(group, topic, 0)
	q.Topics[0].Partitions = nil
	for i, offset := range offsets {
		q.Topics[0].Partitions = append(q.Topics[0].Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: int32(i), Offset: offset})
	}
	for _, p := range c.ask(q).(*kmsg.OffsetCommitResponse).Topics[0].Partitions {
		same(c.t, "the code of a commit", p.ErrorCode, 0)
	}
}

// sizes returns the size of each topic/partition in the answer to a DescribeLogDirs.
func (c *conn) sizes(topics ...kmsg.DescribeLogDirsRequestTopic) map[string]int64 {
	c.t.Helper()
	dirs := c.want(0, &kmsg.DescribeLogDirsRequest{Version: 4, Topics: topics}).(*kmsg.DescribeLogDirsResponse).Dirs
	same(c.t, "directories", len(dirs), 1)
	same(c.t, "the disk's sizes", [2]int64{dirs[0].TotalBytes, dirs[0].UsableBytes}, [2]int64{-1, -1})
	sizes := map[string]int64{}
	for _, t := range dirs[0].Topics {
		for _, p := range t.Partitions {
			name := fmt.Sprint(t.Topic, "/", p.Partition)
			_, repeated := sizes[name]
			same(c.t, name+" is listed twice", repeated, false)
			sizes[name] = p.Size
		}
	}
	return sizes
}

func (c *conn) partitionCount(topic string) int {
	c.t.Helper()
	return len(c.want(0, metadata(topic)).(*kmsg.MetadataResponse).Topics[0].Partitions)
}

// loginToAlter makes a user with the tag kafka-alter and no other.
func loginToAlter(t *testing.T, n *harness.Node, name string, p admin.Patterns) *conn {
	t.Helper()
	addUser(t, n, name)
	permit(t, n, "/", name, p)
	run(t, n, "user tags "+name+" kafka-alter")
	return login(t, n, name)
}

// changesBy returns the audit log's entries for what a user has done on the Kafka port, sorted.
func changesBy(t *testing.T, n *harness.Node, user string) string {
	t.Helper()
	var list []string
	for _, e := range rig.GetJSON[admin.EventList](t, n, admin.EventsPath).Events {
		if e.User == user && e.Port == "kafka" {
			list = append(list, strings.TrimSpace(e.Change()+" "+e.Details))
		}
	}
	slices.Sort(list)
	return strings.Join(list, "\n")
}

// readAsStreamClient subscribes on a connection of its own, and returns the function that ends it.
func readAsStreamClient(t *testing.T, n *harness.Node, stream string, properties map[string]string) (stop func()) {
	t.Helper()
	conn, err := client.Dial(bounded(t), client.Config{Addr: n.Stream, Properties: map[string]string{"product": "RabbitMQ Stream", "platform": "Java"}})
	harness.Must(t, err)
	t.Cleanup(func() { conn.Abort() })
	consumer, err := conn.Subscribe(bounded(t), client.ConsumerConfig{
		Stream: stream, Offset: client.Next(), Properties: properties,
		Deliver: func(*client.Delivery) {}, Update: func(bool) wire.OffsetSpec { return client.Next() },
	})
	harness.Must(t, err)
	return func() { harness.Must(t, consumer.Close(bounded(t))) }
}

// readOverAMQP consumes with a tracked offset, and returns the function that drops the connection.
func readOverAMQP(t *testing.T, n *harness.Node, stream, name string) (stop func()) {
	t.Helper()
	conn, err := net.Dial("tcp", n.AMQP)
	harness.Must(t, err)
	t.Cleanup(func() { conn.Close() })
	harness.Must(t, conn.SetDeadline(time.Now().Add(hangs)))
	frames := []byte(amqp091.ProtocolHeader)
	frames = amqp091.AppendMethod(frames, 0, &amqp091.ConnectionStartOK{Mechanism: "PLAIN", Response: []byte("\x00guest\x00guest")})
	frames = amqp091.AppendMethod(frames, 0, &amqp091.ConnectionTuneOK{})
	frames = amqp091.AppendMethod(frames, 0, &amqp091.ConnectionOpen{VirtualHost: "/"})
	frames = amqp091.AppendMethod(frames, 1, &amqp091.ChannelOpen{})
	frames = amqp091.AppendMethod(frames, 1, &amqp091.BasicQos{PrefetchCount: 1})
	tracks := amqp091.Table(nil).With("x-stream-automatic-offset-tracking", amqp091.Flag(true))
	_, err = conn.Write(amqp091.AppendMethod(frames, 1, &amqp091.BasicConsume{Queue: stream, Tag: name, Arguments: tracks}))
	harness.Must(t, err)
	for in := bufio.NewReader(conn); ; {
		method, err := new(amqp091.Decoder).Method(readAMQPFrame(t, in).Payload)
		harness.Must(t, err)
		if _, consumes := method.(*amqp091.BasicConsumeOK); consumes {
			return func() { conn.Close() }
		}
	}
}
