package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
)

// reasonCharactersMax keeps an error that quotes the message from doubling its size.
const reasonCharactersMax = 1000

// DeadLetter publishes a copy of a consumed message that can never be processed, and waits for the confirm. A handler
// returns its error, or else goes on with the next message. So no offset passes a message before its copy is safe.
//
// The copy has the further properties dead_letter_stream, dead_letter_offset and dead_letter_reason. No
// content makes the call fail. If the message's properties can't be published, the copy has Raw as its
// body, and dead_letter_body is "raw". If it is too large, it has no body, and dead_letter_body is "omitted".
//
// In a super stream, the name of the original's stream picks the partition. With Options.StoreKeys, the copy
// has the original's StoredKey, unless that alone is too large.
func (c *Client) DeadLetter(ctx context.Context, stream string, m Message, reason error) error {
	provenance := map[string]any{
		"dead_letter_stream": strings.ToValidUTF8(m.Stream, "?"),
		"dead_letter_offset": m.Offset,
		"dead_letter_reason": strings.ToValidUTF8(fmt.Sprintf("%.*v", reasonCharactersMax, reason), "?"),
	}
	key, keyed := m.StoredKey()
	publish := func(letter Message) error {
		properties := map[string]any{}
		maps.Copy(properties, letter.Properties)
		maps.Copy(properties, provenance)
		letter.Properties = properties
		letter.RoutingKey = m.Stream
		return c.publish(ctx, stream, []Message{letter}, func(Message) (string, bool) { return key, keyed })
	}
	err := publish(m)
	if errors.Is(err, ErrProperty) {
		provenance["dead_letter_body"] = "raw"
		err = publish(Message{Body: m.Raw})
	}
	if errors.Is(err, ErrTooLarge) {
		provenance["dead_letter_body"] = "omitted"
		err = publish(Message{})
	}
	if errors.Is(err, ErrTooLarge) && keyed && c.options.StoreKeys {
		keyed = false
		err = publish(Message{})
	}
	return err
}
