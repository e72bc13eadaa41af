package peers

import (
	"bufio"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file speaks Kafka's protocol without a client library, whose own work would hide the broker's.

var requestFormat = kmsg.NewRequestFormatter(kmsg.FormatterClientID("peers"))

func frameOf(request kmsg.Request) []byte { return requestFormat.AppendRequest(nil, request, 1) }

// readAnswer decodes the next answer, which then refers to the buffer.
func readAnswer(from io.Reader, buffer *[]byte, answer kmsg.Response) error {
	var size [4]byte
	if _, err := io.ReadFull(from, size[:]); err != nil {
		return err
	}
	length := int(binary.BigEndian.Uint32(size[:]))
	*buffer = slices.Grow((*buffer)[:0], length)[:length]
	if _, err := io.ReadFull(from, *buffer); err != nil {
		return err
	}
	header := 4 // the correlation id
	if answer.IsFlexible() {
		header++ // no tags
	}
	return answer.ReadFrom((*buffer)[header:])
}

// A kafkaConn fails its test after any error. round.limitTime ends a call that hangs.
type kafkaConn struct {
	net.Conn
	t      *testing.T
	in     *bufio.Reader
	buffer []byte
}

func newKafkaConn(t *testing.T, conn net.Conn) *kafkaConn {
	return &kafkaConn{Conn: conn, t: t, in: bufio.NewReaderSize(conn, 16<<10)}
}

// dialKafka returns a connection that lasts until the row ends.
func (r *round) dialKafka(addr string) *kafkaConn {
	conn, err := net.Dial("tcp", addr)
	check(r.t, err)
	r.t.Cleanup(func() { conn.Close() })
	if addr == r.tlsAddr {
		return newKafkaConn(r.t, tls.Client(conn, r.tls))
	}
	return newKafkaConn(r.t, conn)
}

func (c *kafkaConn) send(frame []byte) {
	if _, err := c.Write(frame); err != nil {
		c.t.Fatal(err)
	}
}

// receive's answer is valid until the next one.
func (c *kafkaConn) receive(answer kmsg.Response) {
	if err := readAnswer(c.in, &c.buffer, answer); err != nil {
		c.t.Fatal(err)
	}
}

func exchange[A kmsg.Response](c *kafkaConn, request kmsg.Request) A {
	c.send(frameOf(request))
	answer := request.ResponseKind()
	c.receive(answer)
	return answer.(A)
}

func checkCode(t *testing.T, code int16) {
	if code != 0 {
		check(t, kerr.ErrorForCode(code))
	}
}

// A wideTopic has many partitions, all of which are ready.
type wideTopic struct {
	*round
	name       string
	partitions int
	ledBy      map[string][]int32 // by the leader's address
	// beforeRound, if a load sets it, is work that does not count.
	beforeRound func()
}

func (r *round) newWideTopic(partitions int, configs ...string) *wideTopic {
	t := &wideTopic{round: r, name: r.newTopicOf(partitions, configs...), partitions: partitions}
	c := r.dialKafka(r.addrs[0])
	await(r.t, "the leaders", func() error { return t.findLeaders(c) })
	for addr, led := range t.ledBy {
		c := r.dialKafka(addr)
		await(r.t, "the partitions", func() error {
			_, err := t.listOffsets(c, led, atTheEnd)
			return err
		})
	}
	return t
}

func (t *wideTopic) findLeaders(c *kafkaConn) error {
	answer := exchange[*kmsg.MetadataResponse](c, &kmsg.MetadataRequest{Version: 9, Topics: []kmsg.MetadataRequestTopic{{Topic: &t.name}}})
	if found := len(answer.Topics[0].Partitions); found != t.partitions {
		return fmt.Errorf("the topic has %d partitions", found)
	}
	t.ledBy = map[string][]int32{}
	for _, p := range answer.Topics[0].Partitions {
		i := slices.IndexFunc(answer.Brokers, func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == p.Leader })
		if i < 0 {
			return fmt.Errorf("partition %d has no leader", p.Partition)
		}
		addr := net.JoinHostPort(answer.Brokers[i].Host, fmt.Sprint(answer.Brokers[i].Port))
		t.ledBy[addr] = append(t.ledBy[addr], p.Partition)
	}
	for _, led := range t.ledBy {
		slices.Sort(led)
	}
	return nil
}

// overTLS sends the load to the TLS port of the only node.
func (t *wideTopic) overTLS() *wideTopic {
	for _, led := range t.ledBy {
		t.ledBy = map[string][]int32{t.tlsAddr: led}
	}
	return t
}

const atTheEnd = -1

// listOffsets returns the offsets by partition, with 0 for those that it did not ask for.
func (t *wideTopic) listOffsets(c *kafkaConn, partitions []int32, millis int64) ([]int64, error) {
	asked := make([]kmsg.ListOffsetsRequestTopicPartition, len(partitions))
	for i, p := range partitions {
		asked[i] = kmsg.ListOffsetsRequestTopicPartition{Partition: p, CurrentLeaderEpoch: -1, Timestamp: millis}
	}
	request := &kmsg.ListOffsetsRequest{Version: 6, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: t.name, Partitions: asked}}}
	offsets := make([]int64, t.partitions)
	for _, p := range exchange[*kmsg.ListOffsetsResponse](c, request).Topics[0].Partitions {
		if p.ErrorCode != 0 {
			return nil, kerr.ErrorForCode(p.ErrorCode)
		}
		offsets[p.Partition] = p.Offset
	}
	return offsets, nil
}
