package whole

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/amqp091"
)

// stray is a client that stays with one node, whichever site is the primary. It retries nothing, but connects again after
// an error.
type stray interface {
	fmt.Stringer
	// declare succeeds if the stream exists already.
	declare(name string) error
	delete(name string) error
	// publish returns nil if the message is confirmed.
	publish(name, body string) error
	close()
}

// strayAddress is where a stray connects.
type strayAddress struct {
	*world
	machine *machine
	vhost   string
}

func (at strayAddress) dial(port int) (net.Conn, error) {
	ctx := context.Background()
	return sockets{&at.network, 0, ctx}.DialContext(ctx, "tcp", address(at.machine.number, port))
}

// strays returns a client for each way in which applications create streams.
func (at strayAddress) strays() []stray {
	all := []stray{
		&streamStray{strayAddress: at}, &streamStray{strayAddress: at, super: true}, &amqpStray{strayAddress: at},
		&managementStray{strayAddress: at}, &managementStray{strayAddress: at, super: true},
	}
	if at.vhost == "/" { // that of the anonymous user
		all = append(all, &kafkaStray{strayAddress: at}, &kafkaStray{strayAddress: at, automatic: true})
	}
	return all
}

// target returns the stream that a super stream's client publishes to. The streams of the model are plain ones.
func target(name string, super bool) string {
	if super && name == strayName {
		return name + "-0"
	}
	return name
}

type streamStray struct {
	strayAddress
	super      bool
	conn       *client.Conn
	publishers map[string]*client.Publisher
	answers    chan error
}

func (s *streamStray) String() string {
	return "the stream port" + unless(!s.super, ", with a super stream")
}

func (s *streamStray) call(request func(context.Context) error) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
	defer cancel()
	if s.conn == nil {
		config := client.Config{Addr: address(s.machine.number, streamPort), VirtualHost: s.vhost, Dial: sockets{&s.network, 0, context.Background()}.DialContext}
		if s.conn, err = client.Dial(ctx, config); err != nil {
			return err
		}
		s.publishers = map[string]*client.Publisher{}
		s.answers = make(chan error, 1)
	}
	if err = request(ctx); err != nil {
		s.close()
	}
	return err
}

func (s *streamStray) declare(name string) error {
	return s.call(func(ctx context.Context) (err error) {
		if partition := target(name, s.super); partition != name {
			err = s.conn.CreateSuperStream(ctx, name, []string{partition}, []string{"0"}, nil)
		} else {
			err = s.conn.Create(ctx, name, nil)
		}
		if client.Code(err) == wire.CodeStreamAlreadyExists {
			return nil
		}
		return err
	})
}

func (s *streamStray) delete(name string) error {
	return s.call(func(ctx context.Context) error {
		delete(s.publishers, name)
		if target(name, s.super) != name {
			return s.conn.DeleteSuperStream(ctx, name)
		}
		return s.conn.Delete(ctx, name)
	})
}

func (s *streamStray) publish(name, body string) error {
	return s.call(func(ctx context.Context) (err error) {
		answers := s.answers
		if s.publishers[name] == nil {
			s.publishers[name], err = s.conn.DeclarePublisher(ctx, client.PublisherConfig{
				Stream:    target(name, s.super),
				Confirmed: func([]uint64) { answers <- nil },
				Refused:   func(list []wire.PublishingError) { answers <- fmt.Errorf("the message is refused: %v", list) },
			})
			if err != nil {
				return err
			}
		}
		publisher := s.publishers[name]
		_, err = publisher.Publish(append([]byte{0x00, 0x53, 0x75, 0xa0, byte(len(body))}, body...)) // one data section
		if err := cmp.Or(err, publisher.Flush(), publisher.Drain(ctx)); err != nil {
			return err
		}
		select {
		case err := <-answers:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	})
}

func (s *streamStray) close() {
	if s.conn != nil {
		s.conn.Abort()
		s.conn = nil
	}
}

type amqpStray struct {
	strayAddress
	conn net.Conn
}

func (*amqpStray) String() string { return "the AMQP port" }

func (s *amqpStray) connect() (err error) {
	if s.conn, err = s.dial(amqpPort); err != nil {
		return err
	}
	open := amqp091.AppendMethod(nil, 0, &amqp091.ConnectionTuneOK{FrameMax: amqp091.FrameMaxFloor})
	for _, frames := range [][]byte{
		[]byte(amqp091.ProtocolHeader),
		amqp091.AppendMethod(nil, 0, &amqp091.ConnectionStartOK{Mechanism: "PLAIN", Response: []byte("\x00guest\x00guest")}),
		amqp091.AppendMethod(open, 0, &amqp091.ConnectionOpen{VirtualHost: s.vhost}),
		amqp091.AppendMethod(nil, 1, &amqp091.ChannelOpen{}),
		amqp091.AppendMethod(nil, 1, &amqp091.ConfirmSelect{}),
	} {
		if err := s.exchange(frames); err != nil {
			return err
		}
	}
	return nil
}

// exchange sends frames, and reads the one that answers them.
func (s *amqpStray) exchange(frames []byte) error {
	_ = s.conn.SetDeadline(time.Now().Add(probeTimeout)) // it fails only on a closed connection, as the write then does
	if _, err := s.conn.Write(frames); err != nil {
		return err
	}
	head := make([]byte, amqp091.HeadSize)
	if _, err := io.ReadFull(s.conn, head); err != nil {
		return err
	}
	rest := make([]byte, binary.BigEndian.Uint32(head[3:])+1)
	if _, err := io.ReadFull(s.conn, rest); err != nil {
		return err
	}
	answer, err := new(amqp091.Decoder).Method(rest[:len(rest)-1])
	switch answer.(type) {
	case *amqp091.ChannelClose, *amqp091.ConnectionClose, *amqp091.BasicNack:
		return fmt.Errorf("the answer is %T%+v", answer, answer)
	}
	return err
}

func (s *amqpStray) call(frames []byte) (err error) {
	if s.conn == nil {
		err = s.connect()
	}
	if err == nil {
		err = s.exchange(frames)
	}
	if err != nil {
		s.close()
	}
	return err
}

func (s *amqpStray) declare(name string) error {
	arguments := amqp091.Table(nil).With("x-queue-type", amqp091.Text("stream"))
	return s.call(amqp091.AppendMethod(nil, 1, &amqp091.QueueDeclare{Queue: name, Durable: true, Arguments: arguments}))
}

func (s *amqpStray) delete(name string) error {
	return s.call(amqp091.AppendMethod(nil, 1, &amqp091.QueueDelete{Queue: name}))
}

func (s *amqpStray) publish(name, body string) error {
	frames := amqp091.AppendMethod(nil, 1, &amqp091.BasicPublish{RoutingKey: []byte(name)})
	frames = amqp091.AppendHeader(frames, 1, uint64(len(body)), &amqp091.Properties{})
	return s.call(amqp091.AppendBody(frames, 1, []byte(body), amqp091.FrameMaxFloor))
}

func (s *amqpStray) close() {
	if s.conn != nil {
		_ = s.conn.Close()
		s.conn = nil
	}
}

type kafkaStray struct {
	strayAddress
	automatic bool // it relies on kafka.auto_create
	conn      *kafkaConn
}

func (s *kafkaStray) String() string {
	return "the Kafka port" + unless(!s.automatic, ", with automatic creation")
}

// call closes the connection after an error code too, because the node may do so.
func (s *kafkaStray) call(q kmsg.Request, result func(kmsg.Response) (int16, *string)) error {
	if s.conn == nil {
		c, err := s.dial(kafkaPort)
		if err != nil {
			return err
		}
		s.conn = &kafkaConn{Conn: c}
	}
	q.SetVersion(servedVersions[kmsg.Key(q.Key())].newest)
	a, err := s.conn.request(q)
	if err == nil {
		if code, text := result(a); code != 0 {
			err = fmt.Errorf("%w %s", kerr.ErrorForCode(code), *cmp.Or(text, new("")))
		}
	}
	if err != nil {
		s.close()
	}
	return err
}

func (s *kafkaStray) declare(name string) error {
	if s.automatic {
		q := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}, AllowAutoTopicCreation: true}
		return s.call(q, func(a kmsg.Response) (int16, *string) { return a.(*kmsg.MetadataResponse).Topics[0].ErrorCode, nil })
	}
	q := &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: 1, ReplicationFactor: -1}}}
	err := s.call(q, func(a kmsg.Response) (int16, *string) {
		t := a.(*kmsg.CreateTopicsResponse).Topics[0]
		return t.ErrorCode, t.ErrorMessage
	})
	if errors.Is(err, kerr.TopicAlreadyExists) {
		return nil
	}
	return err
}

func (s *kafkaStray) delete(name string) error {
	return s.call(&kmsg.DeleteTopicsRequest{TopicNames: []string{name}}, func(a kmsg.Response) (int16, *string) {
		t := a.(*kmsg.DeleteTopicsResponse).Topics[0]
		return t.ErrorCode, t.ErrorMessage
	})
}

func (s *kafkaStray) grow(name string, partitions int) error {
	q := &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: name, Count: int32(partitions)}}}
	return s.call(q, func(a kmsg.Response) (int16, *string) {
		t := a.(*kmsg.CreatePartitionsResponse).Topics[0]
		return t.ErrorCode, t.ErrorMessage
	})
}

func (s *kafkaStray) publish(name, body string) error {
	batch := newBatch([]sample{{value: []byte(body), millis: time.Now().UnixMilli()}})
	return s.call(produceRequest(acksAll, topicPartition{topic: name}.gets(batch)), func(a kmsg.Response) (int16, *string) {
		p := a.(*kmsg.ProduceResponse).Topics[0].Partitions[0]
		return p.ErrorCode, p.ErrorMessage
	})
}

// isSentAway reports whether the node ends the connection after it has refused a topic.
func (s *kafkaStray) isSentAway(name string) bool {
	q := &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: 1, ReplicationFactor: -1}}}
	var code int16
	err := s.call(q, func(a kmsg.Response) (int16, *string) {
		code = a.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode
		return 0, nil
	})
	if err == nil {
		_, err = s.conn.readFrame()
	}
	s.close()
	return code == kerr.NotController.Code && errors.Is(err, io.EOF)
}

func (s *kafkaStray) close() {
	if s.conn != nil {
		_ = s.conn.Close()
		s.conn = nil
	}
}

type managementStray struct {
	strayAddress
	super bool
}

func (s *managementStray) String() string {
	return "the management API" + unless(!s.super, ", with a super stream")
}

func (s *managementStray) call(method, section, name, body string) (answer string, _ error) {
	c := s.requestAt(s.machine, managementPort, method, "/api/"+section+"/"+url.PathEscape(s.vhost)+"/"+name, body)
	if <-c.done; !accepted(c.status) {
		return "", fmt.Errorf("the answer is %d %s", c.status, c.body)
	}
	return string(c.body), nil
}

func (s *managementStray) declare(name string) (err error) {
	if target(name, s.super) != name {
		_, err = s.call(http.MethodPut, "stream/super-streams", name, `{"partitions": 1}`)
	} else {
		_, err = s.call(http.MethodPut, "queues", name, `{"durable": true, "arguments": {"x-queue-type": "stream"}}`)
	}
	return err
}

func (s *managementStray) delete(name string) error {
	_, err := s.call(http.MethodDelete, "queues", target(name, s.super), "")
	if err == nil && target(name, s.super) != name {
		_, err = s.call(http.MethodDelete, "exchanges", name, "")
	}
	return err
}

func (s *managementStray) publish(name, body string) error {
	message := fmt.Sprintf(`{"properties": {}, "routing_key": %q, "payload": %q, "payload_encoding": "string"}`, target(name, s.super), body)
	answer, err := s.call(http.MethodPost, "exchanges", "amq.default/publish", message)
	if err == nil && !strings.Contains(answer, "true") {
		return errors.New("the message has no route")
	}
	return err
}

func (*managementStray) close() {}
