package convert

import (
	"fmt"

	"github.com/millrace/millrace/wire/amqp091"
)

// The headers in which a publisher gives further routing keys. Consumers see only the first.
const (
	copyHeader      = "CC"
	blindCopyHeader = "BCC"
)

// copyKeysMax bounds the keys in both headers, because each is checked and routed.
const copyKeysMax = 1000

// CopyKeys returns the routing keys in the headers CC and BCC. Like RabbitMQ, it refuses a header
// that is no array, and passes over the items that are no strings.
func CopyKeys(headers amqp091.Table) (keys []string, _ error) {
	for name, value := range headers.All() {
		if string(name) != copyHeader && string(name) != blindCopyHeader {
			continue
		}
		if value.Type != amqp091.Array {
			return nil, fmt.Errorf("the header %s must be an array of routing keys", name)
		}
		for item := range value.Items() {
			switch {
			case item.Type != amqp091.String:
			case len(item.Data) > amqp091.ShortMax:
				return nil, fmt.Errorf("a routing key in the header %s may have %d bytes", name, amqp091.ShortMax)
			case len(keys) == copyKeysMax:
				return nil, fmt.Errorf("the headers %s and %s may have %d keys together", copyHeader, blindCopyHeader, copyKeysMax)
			default:
				keys = append(keys, string(item.Data))
			}
		}
	}
	return keys, nil
}

// WithoutBlindCopies returns the headers without BCC.
func WithoutBlindCopies(headers amqp091.Table) amqp091.Table {
	if _, found := headers.Get(blindCopyHeader); !found {
		return headers
	}
	rest := amqp091.Table{}
	for name, value := range headers.All() {
		if string(name) != blindCopyHeader {
			rest = rest.With(string(name), value)
		}
	}
	return rest
}
