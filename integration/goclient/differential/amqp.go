package differential

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

func (s *side) overAMQP(ctx context.Context, step Step) answer {
	fields := map[string]string{}
	conn, err := amqp091.DialConfig(fmt.Sprintf("amqp://%s:%[1]s@%s", step.User, s.AMQP), amqp091.Config{Vhost: s.vhost, Heartbeat: stepTimeMax})
	if err == nil {
		defer conn.Close()
		defer context.AfterFunc(ctx, func() { _ = conn.CloseDeadline(time.Now()) })()
		err = s.useChannel(ctx, conn, step, fields)
	}
	var refusal *amqp091.Error
	switch {
	case err == nil:
		return answer{code: ok, fields: fields}
	case errors.As(err, &refusal) && (refusal.Server || refusal == amqp091.ErrVhost):
		return answer{code: strconv.Itoa(refusal.Code), reason: refusal.Reason}
	}
	return answer{code: failed, reason: err.Error()}
}

func (s *side) useChannel(ctx context.Context, conn *amqp091.Connection, step Step, fields map[string]string) error {
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	name := step.Name
	key := step.text("routing_key")
	arguments := amqp091.Table(step.arguments())
	switch queue := step.text("queue"); {
	case step.Action == "declare-stream":
		_, err = ch.QueueDeclare(name, step.flag("durable"), step.flag("auto_delete"), false, false, table(arguments))
	case step.Action == "find-stream":
		_, err = ch.QueueDeclarePassive(name, true, false, false, false, nil)
	case step.Action == "delete-stream":
		_, err = ch.QueueDelete(name, false, step.flag("if-empty"), false)
	case step.Action == "declare-exchange":
		err = ch.ExchangeDeclare(name, step.text("type"), step.flag("durable"), step.flag("auto_delete"), step.flag("internal"), false, arguments)
	case step.Action == "find-exchange":
		err = ch.ExchangeDeclarePassive(name, "direct", true, false, false, false, nil)
	case step.Action == "delete-exchange":
		err = ch.ExchangeDelete(name, step.flag("if-unused"), false)
	case step.Action == "bind" && queue != "":
		err = ch.QueueBind(queue, key, name, false, table(arguments))
	case step.Action == "bind":
		err = ch.ExchangeBind(step.text("exchange"), key, name, false, table(arguments))
	case step.Action == "unbind" && queue != "":
		err = ch.QueueUnbind(queue, key, name, table(arguments))
	case step.Action == "unbind":
		err = ch.ExchangeUnbind(step.text("exchange"), key, name, false, table(arguments))
	case step.Action == "publish":
		err = publishAMQP(ch, step, fields)
	case step.Action == "consume":
		err = s.consumeAMQP(ctx, ch, step, fields)
	default:
		panic("no such step: " + step.String())
	}
	return err
}

// table gives integers 64 bits. The library would truncate an int to 32.
func table(o object) amqp091.Table {
	t := maps.Clone(o)
	for key, value := range o {
		if n, ok := value.(int); ok {
			t[key] = int64(n)
		}
	}
	return t
}

// whyClosed returns the error that has closed a channel.
func whyClosed(closed <-chan *amqp091.Error) error {
	if err := <-closed; err != nil {
		return err
	}
	return amqp091.ErrClosed
}

func publishAMQP(ch *amqp091.Channel, step Step, fields map[string]string) error {
	closed := ch.NotifyClose(make(chan *amqp091.Error, 1))
	returns := ch.NotifyReturn(make(chan amqp091.Return, 1))
	confirms := ch.NotifyPublish(make(chan amqp091.Confirmation, 1))
	if err := ch.Confirm(false); err != nil {
		return err
	}
	p := get[object](step.With, "properties")
	if err := ch.Publish(step.Name, step.text("routing_key"), step.flag("mandatory"), false, amqp091.Publishing{
		Body: []byte(step.text("payload")), Headers: table(get[object](p, "headers")), DeliveryMode: uint8(get[int](p, "delivery_mode")),
		MessageId: get[string](p, "message_id"), UserId: get[string](p, "user_id"), Expiration: get[string](p, "expiration"),
	}); err != nil {
		return err
	}
	confirm, open := <-confirms
	if !open {
		return whyClosed(closed)
	}
	fields["ack"] = show(confirm.Ack)
	if len(returns) > 0 { // a return precedes its confirm
		r := <-returns
		fields["return"] = show([]any{r.ReplyCode, r.Exchange, r.RoutingKey, string(r.Body)})
		flatten(fields, "return"+part+"headers", object(r.Headers))
	}
	return nil
}

func (s *side) consumeAMQP(ctx context.Context, ch *amqp091.Channel, step Step, fields map[string]string) error {
	arguments := amqp091.Table{}
	switch from := step.text("from"); from {
	case "default":
	case "negative":
		arguments["x-stream-offset"] = int64(-1)
	case "message", "end", "beyond":
		arguments["x-stream-offset"] = int64(s.offsetFor(ctx, step))
	case "past", "future":
		arguments["x-stream-offset"] = moments[from]
	default:
		arguments["x-stream-offset"] = from
	}
	if filter := step.text("filter"); filter != "" {
		arguments["x-stream-filter"] = filter
		arguments["x-stream-match-unfiltered"] = step.flag("unfiltered")
	}
	closed := ch.NotifyClose(make(chan *amqp091.Error, 1))
	const prefetch = 3 // so low that most consumers need their acks
	if err := ch.Qos(prefetch, 0, false); err != nil {
		return err
	}
	deliveries, err := ch.Consume(step.Name, "", false, false, false, false, arguments)
	if err != nil {
		return err
	}
	messages, err := s.readToEnd(ctx, step, func() (message, error) {
		d, open := <-deliveries
		if !open {
			return message{}, whyClosed(closed)
		}
		offset := get[int64](d.Headers, "x-stream-offset")
		delete(d.Headers, "x-stream-offset")
		return message{string(d.Body), uint64(offset), object{
			"exchange": d.Exchange, "routing_key": d.RoutingKey, "headers": object(d.Headers),
			"properties": []any{d.MessageId, d.DeliveryMode, d.UserId, d.Expiration, d.Redelivered},
		}}, d.Ack(false)
	})
	record(fields, step, messages)
	return err
}
