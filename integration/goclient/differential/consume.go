package differential

import (
	"context"
	"fmt"
	"time"
)

// moments lie before and after all messages. A time between two messages would depend on the run.
var moments = map[string]time.Time{"past": time.Unix(1e9, 0), "future": time.Unix(4e9, 0)}

// A message is a delivery on either protocol.
type message struct {
	body   string
	offset uint64
	rest   object
}

// offsetFor finds the offset at which a consumer starts: that of a message, the next one, or the
// one after that. Each broker gets its own, because RabbitMQ's offsets can have holes.
func (s *side) offsetFor(ctx context.Context, step Step) uint64 {
	conn, err := s.dial(ctx, owner)
	if err != nil {
		return 0
	}
	defer conn.Close()
	all, err := s.consumeStream(ctx, conn, Step{Name: step.Name, With: object{"from": "first"}})
	if err != nil {
		return 0 // the consumer is about to meet the same error
	}
	switch last := all[len(all)-1].offset; step.text("from") {
	case "end":
		return last + 1
	case "beyond":
		return last + 2
	}
	return all[get[int](step.With, "message")%len(all)].offset
}

// readToEnd publishes a mark for a consumer that has subscribed, and reads up to it.
func (s *side) readToEnd(ctx context.Context, step Step, next func() (message, error)) (all []message, _ error) {
	mark, err := s.mark(ctx, step)
	if err == nil && step.text("from") == "beyond" { // the first mark lies before the start
		mark, err = s.mark(ctx, step)
	}
	if err != nil {
		return nil, fmt.Errorf("publish the mark: %v", err) // not %w: it is no answer to the step
	}
	for {
		m, err := next()
		all = append(all, m)
		if err != nil || m.body == mark {
			return all, err
		}
	}
}

// mark publishes a message that passes the consumer's filter, and returns its body.
func (s *side) mark(ctx context.Context, consumer Step) (string, error) {
	conn, err := s.dial(ctx, owner)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	s.marks++
	body := fmt.Sprint("mark", s.marks)
	return body, publishStream(ctx, conn, Step{Name: consumer.Name, With: object{"payload": body, "filter": consumer.text("filter")}})
}

// record adds what a consumer got to fields.
func record(fields map[string]string, step Step, messages []message) {
	var bodies []string
	var offsets []uint64
	for _, m := range messages {
		bodies = append(bodies, m.body)
		offsets = append(offsets, m.offset)
		fields["message "+m.body] = "delivered"
		for name, value := range m.rest {
			flatten(fields, "message "+m.body+part+name, value)
		}
	}
	fields["messages"] = fmt.Sprint(bodies)
	fields["offsets"] = fmt.Sprint(offsets)
}
