package whole

import (
	"fmt"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/node/config"
	"github.com/millrace/millrace/segstore/chunk"
)

const (
	// storeWindow is the longest that a stored offset waits to be written.
	storeWindow = 2 * time.Second

	segmentBytes = catalog.MinSegmentBytes
	// numberBytes is the body of a message. In a stream with a limit it is padded, so that about 100 messages fill a segment.
	numberBytes = 8
	paddedBytes = 600
	// entryBytes is what such a message takes at most: with its length, its AMQP section and a chunk of its own.
	entryBytes = paddedBytes + 12 + chunk.ClientHeaderLength
	// deletedBytesMax is what retention deletes at once. The last chunk may overfill a segment.
	deletedBytesMax = segmentBytes + burstsInFlight*burstMax*entryBytes
)

// scaleDown lets a minute of traffic cause the rolls and the retention that otherwise take hours.
func scaleDown(c *config.Config) {
	c.Tracking.ControlRollBytes = 512
	c.RetentionInterval = 5 * time.Second
	c.Tracking.IntervalMax = storeWindow
	c.Tracking.IntervalLongest = storeWindow
}

func (f *flow) arguments() map[string]string {
	arguments := map[string]string{"stream-max-segment-size-bytes": fmt.Sprint(segmentBytes)}
	if f.limit > 0 {
		arguments["max-length-bytes"] = fmt.Sprint(f.limit)
	}
	if f.packs {
		arguments[catalog.KeyCompression] = "producer"
	}
	return arguments
}

// mayHaveExpired returns the number of the newest message that retention may have deleted by now.
func (f *flow) mayHaveExpired() int {
	if f.limit == 0 || f.sent()*entryBytes <= f.limit {
		return 0
	}
	return f.sent() - (f.limit-deletedBytesMax)/entryBytes
}
