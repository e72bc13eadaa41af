package lag

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
	"github.com/millrace/millrace/tracking"
)

// A Report has the streams that have consumers. Nobody changes it.
type Report map[chunk.Incarnation]Result

// A Result is the lag on one stream.
type Result struct {
	Consumers []Consumer // sorted by name
	// Overdue means that the replica has not answered, so Consumers is from an earlier round.
	Overdue   bool
	Sightings Sightings
}

// Find returns the consumer with a name.
func (r Result) Find(name string) (_ Consumer, ok bool) {
	at, ok := slices.BinarySearchFunc(r.Consumers, name, func(c Consumer, name string) int { return cmp.Compare(c.Name, name) })
	if !ok {
		return Consumer{}, false
	}
	return r.Consumers[at], true
}

// A Consumer is the lag of one consumer name on one stream.
type Consumer struct {
	Name       string
	Position   chunk.Offset           // the first offset that it may still want
	Stored     *tracking.StoredOffset // nil if nothing is stored
	Subscribed bool                   // nothing is stored, and Position is that of its subscription
	Elsewhere  bool                   // it is listed only because Stream.Expected has it
	// Remembered means that a remembered start decides where some kind of consumer goes on under this name.
	Remembered bool
	// Ahead means that the stored offset is beyond the stream's end, so the consumer will skip new messages. An
	// offset that equals the end is not ahead, because some clients store the offset to read next.
	Ahead bool
	// Committed is the offset that a Kafka group of this name would fetch, if HasCommitted is set.
	Committed    chunk.Offset
	HasCommitted bool

	Messages uint64             // unread, and still in the stream
	Backlog  *retention.Backlog // nil without a limit on size, or without lag
	// Expired counts the deleted messages from Position on. ExpiredTotal raises an alert. It counts those that have
	// left the disk unread since the leader's election, also if the consumer has moved past them. It ignores
	// Stream.Start, because a program that deletes what it has processed may always be a commit behind that.
	Expired, ExpiredTotal uint64
	AgeMS                 uint64 // of the first unread message that the stream still has
	AgeKnown              bool

	first  chunk.Offset // the first offset that this consumer can read
	unread chunk.Offset // the first unread message, if Messages is above 0
	cache
}

// Exempt is the offset that operators store in a partition that a consumer should not read. It is ahead on purpose.
const Exempt = 1<<64 - 1
