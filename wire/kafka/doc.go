// Package kafka turns Kafka's record batches into the AMQP 1.0 that streams hold, and back.
//
// ParseBatch and Batch.AppendEntries are the way in, and Builder is the way out. The package knows
// neither Kafka's requests nor any compression. A batch may also be stored as it came (packed.go and
// survey.go), and is then converted in the same way when another port reads it.
//
//	Kafka        AMQP 1.0
//	value        one data section; null adds the annotation x-kafka-null
//	key          annotation x-routing-key: a string if it is UTF-8, and otherwise a binary
//	headers      application properties, likewise; headers.go says when x-kafka-headers joins them
//	timestamp    creation-time, unless it is -1
//
// The header x-stream-filter-value also gives the entry's filter value (filter.go).
//
// A message from another port may hold more. Kafka's readers then get this:
//
//	no creation-time                     the time of storing
//	other standard properties            nothing
//	annotations that start with "x-"     headers, except x-exchange, x-stream-offset and x-basic-*
//	a number, boolean, char or uuid      its text; a time is its Unix milliseconds
//	a header's list, map or decimal      no header
//	several data sections                their bytes, joined
//	a value section that has a text      that text
//	any other value or sequence section  the body's sections, still encoded
//	no body, or a null one               an empty value, because null would delete the key downstream
//	bytes that are not AMQP 1.0          those bytes as the value
//
// Invariants:
//
//   - A record comes back as it was sent, except that it gains a timestamp if it had none.
//   - AppendEntries writes valid UTF-8 into every string, and no name twice into a map. Builder
//     writes a valid record for any bytes. Otherwise a client could fail at one message forever.
//   - Both take time in proportion to their input, and allocate only to grow their output.
package kafka

import "errors"

// The reasons to refuse a batch. Each comes wrapped with a sentence for the producer's user.
var (
	// ErrCorrupt means a wrong length or checksum. Sending the batch again may help.
	ErrCorrupt = errors.New("corrupt record batch")
	// ErrInvalid means that a batch arrived intact, but breaks the rules of the format.
	ErrInvalid = errors.New("invalid record batch")
	// ErrTransactional means that a batch is part of a transaction.
	ErrTransactional = errors.New("transactions are not supported")
	// ErrTooLarge means that a record or a batch exceeds a limit.
	ErrTooLarge = errors.New("too large")
)

// The annotations that hold what AMQP 1.0 has no place for.
const (
	NullAnnotation    = "x-kafka-null"
	headersAnnotation = "x-kafka-headers"
)
