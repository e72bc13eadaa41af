package broker_test

import (
	"encoding/binary"
	"io"
	"net"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/broker/kafka"
)

// kafkaPeer is a connection to the Kafka port that reads the stream "s".
type kafkaPeer struct {
	net.Conn
	t    *testing.T
	next int64
}

func (h *server) openKafka(t *testing.T) *kafkaPeer {
	t.Helper()
	listener, connect := listen(t)
	go func() {
		_ = h.broker.Serve(listener, nil, kafka.Protocol(kafka.Config{AnonymousUser: "guest"}))
	}() // until the broker closes
	conn, err := connect()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return &kafkaPeer{Conn: conn, t: t}
}

// fetch returns the offsets of the next records, and moves on as a consumer does: also over empty batches.
func (p *kafkaPeer) fetch(bytesMax int32) (offsets []int64, _ error) {
	p.t.Helper()
	partition := kmsg.NewFetchRequestTopicPartition()
	partition.FetchOffset = p.next
	partition.PartitionMaxBytes = bytesMax
	q := kmsg.NewPtrFetchRequest()
	q.Version = 11
	q.MaxWaitMillis = 100
	q.MinBytes = 1
	q.Topics = []kmsg.FetchRequestTopic{{Topic: "s", Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
	answer := q.ResponseKind().(*kmsg.FetchResponse)
	if err := p.roundTrip(q, answer); err != nil {
		p.t.Fatal(err)
	}
	got, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: p.next}, &answer.Topics[0].Partitions[0], kgo.DefaultDecompressor(), nil)
	p.next = next
	for _, r := range got.Records {
		offsets = append(offsets, r.Offset)
	}
	return offsets, got.Err
}

func (p *kafkaPeer) roundTrip(q kmsg.Request, answer kmsg.Response) error {
	const correlationBytes = 4
	if _, err := p.Write(kmsg.NewRequestFormatter().AppendRequest(nil, q, 1)); err != nil {
		return err
	}
	var size uint32
	if err := binary.Read(p, binary.BigEndian, &size); err != nil {
		return err
	}
	frame := make([]byte, size)
	if _, err := io.ReadFull(p, frame); err != nil {
		return err
	}
	return answer.ReadFrom(frame[correlationBytes:])
}
