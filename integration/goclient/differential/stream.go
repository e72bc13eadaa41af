package differential

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"

	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/wire"
)

func (s *side) dial(ctx context.Context, user string) (*client.Conn, error) {
	return client.Dial(ctx, client.Config{Addr: s.Stream, User: user, Password: user, VirtualHost: s.vhost, Timeout: stepTimeMax})
}

func (s *side) overStream(ctx context.Context, step Step) answer {
	fields := map[string]string{}
	conn, err := s.dial(ctx, step.User)
	if err == nil {
		defer conn.Close()
		err = s.useConnection(ctx, conn, step, fields)
	}
	var refusal *client.CodeError
	switch {
	case err == nil:
		return answer{code: ok, fields: fields}
	case errors.As(err, &refusal):
		return answer{code: strconv.Itoa(int(refusal.Code)), reason: refusal.Error()}
	}
	return answer{code: failed, reason: err.Error()}
}

func (s *side) useConnection(ctx context.Context, conn *client.Conn, step Step, fields map[string]string) error {
	result := func(value any, err error) error {
		fields["result"] = fmt.Sprint(value)
		return err
	}
	name := step.Name
	reference := step.text("reference")
	switch step.Action {
	case "declare-stream":
		return conn.Create(ctx, name, step.streamArguments())
	case "find-stream":
		return result(streamCodes(conn.Metadata(ctx, name)))
	case "delete-stream":
		return conn.Delete(ctx, name)
	case "declare-super-stream":
		return conn.CreateSuperStream(ctx, name, step.partitions(), get[[]string](step.With, "keys"), step.streamArguments())
	case "delete-super-stream":
		return conn.DeleteSuperStream(ctx, name)
	case "partitions":
		return result(conn.Partitions(ctx, name))
	case "route":
		return result(conn.Route(ctx, name, step.text("routing_key")))
	case "store-offset": // it has no answer, so a query follows
		if err := conn.StoreOffset(reference, name, uint64(get[int](step.With, "offset"))); err != nil {
			return err
		}
		return result(conn.QueryOffset(ctx, reference, name))
	case "query-offset":
		return result(conn.QueryOffset(ctx, reference, name))
	case "publish":
		if err := publishStream(ctx, conn, step); err != nil || reference == "" {
			return err
		}
		return result(conn.QuerySequence(ctx, reference, name))
	case "consume":
		messages, err := s.consumeStream(ctx, conn, step)
		record(fields, step, messages)
		return err
	}
	panic("no such step: " + step.String())
}

// streamArguments returns the arguments as the stream protocol spells them, and the call for super streams.
func (s Step) streamArguments() map[string]string {
	arguments := map[string]string{}
	for key, value := range s.arguments() {
		arguments[strings.TrimPrefix(key, "x-")] = fmt.Sprint(value)
	}
	delete(arguments, "queue-type")
	return arguments
}

// partitions names the streams of a super stream as the management API does.
func (s Step) partitions() (names []string) {
	for _, key := range get[[]string](s.With, "keys") {
		names = append(names, s.Name+"-"+key)
	}
	return names
}

func streamCodes(response *wire.MetadataResponse, err error) (codes []wire.ResponseCode, _ error) {
	if err != nil {
		return nil, err
	}
	for stream := range response.Streams.All() {
		codes = append(codes, stream.Code)
	}
	return codes, nil
}

// publishStream sends one message or one sub-batch, and waits for the confirm.
func publishStream(ctx context.Context, conn *client.Conn, step Step) error {
	refusals := make(chan error, 1)
	p, err := conn.DeclarePublisher(ctx, client.PublisherConfig{
		Stream: step.Name, Reference: step.text("reference"),
		Refused: func(all []wire.PublishingError) {
			refusals <- &client.CodeError{Command: wire.KeyPublish, Code: all[0].Code}
		},
	})
	if err != nil {
		return err
	}
	id := uint64(get[int](step.With, "id"))
	body := step.text("payload")
	filter := step.text("filter")
	switch size := get[int](step.With, "sub-batch"); {
	case size > 0:
		var batch [][]byte
		for i := range size {
			batch = append(batch, encode(fmt.Sprint(body, ".", i)))
		}
		err = p.SendSubBatch(id, 0, batch...)
	case filter != "":
		err = p.SendFiltered(id, filter, encode(body))
	default:
		err = p.Send(id, encode(body))
	}
	if err = cmp.Or(err, p.Drain(ctx)); len(refusals) > 0 {
		return <-refusals
	}
	return err
}

func encode(body string) []byte { return client.WrapData(nil, []byte(body)) }

func decode(r client.Record, err error) message {
	var m amqp.Message
	if err := cmp.Or(err, m.UnmarshalBinary(r.Message)); err != nil {
		return message{body: err.Error()}
	}
	annotations := object{}
	for key, value := range m.Annotations {
		annotations[fmt.Sprint(key)] = value
	}
	rest := object{"header": m.Header, "annotations": annotations, "properties": m.Properties, "application": m.ApplicationProperties}
	if m.Properties != nil && reflect.ValueOf(*m.Properties).IsZero() {
		rest["properties"] = "empty"
	}
	return message{string(m.GetData()), uint64(r.Offset), rest}
}

// messagesMax is more than a program can publish to one stream, so a delivery never waits.
const messagesMax = 1000

func (s *side) consumeStream(ctx context.Context, conn *client.Conn, step Step) ([]message, error) {
	messages := make(chan message, messagesMax)
	config := client.ConsumerConfig{Stream: step.Name, Deliver: func(d *client.Delivery) {
		for r, err := range d.Records() {
			messages <- decode(r, err)
		}
	}}
	switch from := step.text("from"); from {
	case "message", "end", "beyond":
		config.Offset = wire.FromOffset(s.offsetFor(ctx, step))
	case "past", "future":
		config.Offset = wire.FromTimestamp(moments[from].UnixMilli())
	default:
		config.Offset.Type = map[string]wire.OffsetType{"first": wire.OffsetFirst, "last": wire.OffsetLast, "next": wire.OffsetNext}[from]
	}
	if filter := step.text("filter"); filter != "" {
		config.Properties = map[string]string{"filter.0": filter, "match-unfiltered": show(step.flag("unfiltered"))}
	}
	if _, err := conn.Subscribe(ctx, config); err != nil {
		return nil, err
	}
	return s.readToEnd(ctx, step, func() (message, error) {
		select {
		case m := <-messages:
			return m, nil
		case <-conn.Done():
			return message{}, conn.Err()
		case <-ctx.Done():
			return message{}, ctx.Err()
		}
	})
}
