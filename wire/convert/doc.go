// Package convert turns messages of AMQP 0-9-1 into the AMQP 1.0 that streams hold, and back.
//
// Append is the way in, and Delivery.Read the way out. Both work on the encoded bytes and allocate
// nothing once their buffers have grown. json.go converts tables and properties for the HTTP APIs.
//
//	AMQP 0-9-1                              AMQP 1.0
//	body                                    one data section
//	exchange, routing key                   annotations x-exchange, x-routing-key
//	delivery_mode, priority, expiration     header: durable, priority, ttl
//	message_id, correlation_id              a string, or a uuid for "urn:uuid:…"
//	reply_to                                "/queues/" and the percent-encoded name
//	content_type, content_encoding          symbols
//	timestamp                               creation-time in milliseconds
//	user_id, app_id, type                   user-id, group-id, annotation x-basic-type
//	headers that start with "x-"            annotations
//	header CC                               annotation x-cc
//	other headers                           application properties, without arrays and tables
//
// Invariants:
//
//   - Append writes valid UTF-8 into every string and symbol. A stream client that met anything else
//     could fail at that message forever.
//   - Read takes any bytes, and its work and output are bounded by a multiple of their length.
package convert

import "github.com/millrace/millrace/wire/internal/amqp10"

// The annotations that hold what AMQP 1.0 has no place for. They are no headers.
const (
	keyExchange     = amqp10.ExchangeAnnotation
	keyRoutingKey   = amqp10.KeyAnnotation
	keyCopies       = "x-cc"
	basicPrefix     = "x-basic-"
	keyType         = basicPrefix + "type"
	keyExpiration   = basicPrefix + "expiration"
	keyDeliveryMode = basicPrefix + "delivery-mode" // only older RabbitMQ wrote this and the next
	keyPriority     = basicPrefix + "priority"
)

const (
	// OffsetHeader is the header in which a delivery has its offset.
	OffsetHeader = "x-stream-offset"
	// FilterHeader is the header in which a publisher gives the filter value.
	FilterHeader = "x-stream-filter-value"

	// typeEncoded is the type of a message whose body is sections of AMQP 1.0.
	typeEncoded = "amqp-1.0"
	queuePrefix = "/queues/"
	uuidPrefix  = "urn:uuid:"
	persistent  = 2 // the delivery mode of a durable message
)

func hasPrefix(b []byte, prefix string) bool {
	return len(b) >= len(prefix) && string(b[:len(prefix)]) == prefix
}

func isHidden(name []byte) bool {
	return string(name) == keyExchange || string(name) == keyRoutingKey || hasPrefix(name, basicPrefix)
}
