package lag

import (
	"time"

	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
)

// A PublishRate is how fast a stream has committed messages between its last two samples.
type PublishRate struct {
	PerSecond float64
	at        time.Time // zero before the first sample
	next      chunk.Offset
}

// Sample returns the rate since r was sampled.
func (r PublishRate) Sample(replica *replication.Replica, now time.Time) PublishRate {
	commit, next := replica.Committed()
	if commit == 0 { // a replica that has just started does not know its end yet
		return PublishRate{}
	}
	sample := PublishRate{at: now, next: next}
	if !r.at.IsZero() {
		sample.PerSecond = float64(replica.Count(r.next, next)) / max(now.Sub(r.at), time.Millisecond).Seconds()
	}
	return sample
}
