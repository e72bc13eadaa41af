package hosting

import (
	"time"

	"github.com/millrace/millrace/cluster/catalog"
)

// saveEvery is how often the time that deleted streams have left is written to the metadata.
// A restart of all nodes prolongs it by at most this much.
const saveEvery = 10 * time.Minute

// countdown holds the deadlines of deleted streams. Times count from the Keeper's start.
type countdown struct {
	deadlines map[catalog.Deletion]time.Duration
	saved     time.Duration
}

func (c *countdown) left(d *catalog.Deleted, now time.Duration) time.Duration {
	left := time.Duration(d.LeftMillis) * time.Millisecond
	if deadline, ok := c.deadlines[d.Deletion()]; ok {
		left = min(left, deadline-now)
	}
	return max(left, 0)
}

// advance follows the catalog's list, and returns what the metadata's leader should record.
func (c *countdown) advance(list []*catalog.Deleted, now time.Duration) (due []catalog.Expiry) {
	save := now-c.saved >= saveEvery
	if save {
		c.saved = now
	}
	next := make(map[catalog.Deletion]time.Duration, len(list))
	for _, d := range list {
		left := c.left(d, now)
		next[d.Deletion()] = now + left
		if save || left == 0 {
			due = append(due, catalog.Expiry{Deletion: d.Deletion(), LeftMillis: left.Milliseconds()})
		}
	}
	c.deadlines = next
	return due
}
