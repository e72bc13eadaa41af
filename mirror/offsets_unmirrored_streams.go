package mirror

import (
	"cmp"
	"strconv"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
)

// A consumer may publish its results to a stream that has no mirror: it is newer than the feed's last reading, or
// its name is taken. The rewind points must not pass such a consumer's offsets as safe. So each node that leads
// mirrors keeps an inventory of the source's streams. Millrace announces a new stream with each fetch. RabbitMQ
// does not, so its streams stay unnoticed for up to readEvery.

const (
	// listEveryMin spares a source whose applications create streams all the time.
	listEveryMin = 5 * time.Second
	// mirrorWithin is how long a new stream holds the rewind points back. It then counts like a mirror that has stopped.
	mirrorWithin = 3 * readEvery
)

// inventory does no I/O. Any goroutine may use it.
type inventory struct {
	mu sync.Mutex
	// announced is the highest backup.NewestStreamHeader, and covered the one that streams accounts for.
	announced, covered int64
	completeAt         time.Time // the source had no other streams then
	streams            map[qualifiedName]inventoryEntry
	triedAt            time.Time
	isListing          bool
}

// inventoryEntry has the times between which a stream was created. after is zero if it is unknown.
type inventoryEntry struct{ after, before time.Time }

// announce takes the header of an answer, and the time of its request.
func (v *inventory) announce(header string, requested time.Time) {
	newest, err := strconv.ParseInt(header, 10, 64)
	if err != nil {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.announced = max(v.announced, newest)
	v.covered = cmp.Or(v.covered, newest) // the mirrors stand in for the first listing
	if v.announced == v.covered {
		v.completeAt = latest(v.completeAt, requested)
	}
}

// beginListing returns nil unless a listing is due. The caller then passes it to finish, or nil after a failure.
func (v *inventory) beginListing(now time.Time) (finish func(*sourceListing)) {
	v.mu.Lock()
	defer v.mu.Unlock()
	interval := readEvery
	if v.announced > v.covered {
		interval = listEveryMin
	}
	if v.isListing || now.Sub(v.triedAt) < interval {
		return nil
	}
	v.isListing = true
	v.triedAt = now
	announced := v.announced
	added := inventoryEntry{before: now}
	if v.streams != nil {
		added.after = v.completeAt
	}
	return func(o *sourceListing) {
		v.mu.Lock()
		defer v.mu.Unlock()
		v.isListing = false
		if o == nil {
			return
		}
		streams := map[qualifiedName]inventoryEntry{}
		for name := range o.byName() {
			streams[name] = cmp.Or(v.streams[name], added)
		}
		v.streams = streams
		v.covered = max(v.covered, announced)
		v.completeAt = latest(v.completeAt, now)
	}
}

// limit returns the highest watermark that the streams without a mirror allow.
func (v *inventory) limit(view *catalog.State, now time.Time) watermark {
	v.mu.Lock()
	defer v.mu.Unlock()
	limit := watermark{at: now}
	if v.announced > v.covered {
		limit.at = v.completeAt
	}
	for name, created := range v.streams {
		here, exists := view.Stream(name.vhost, name.name)
		switch {
		case exists && view.FeedOf(here) != nil:
		case exists && !here.Mirrored(), now.Sub(created.before) > mirrorWithin:
			limit.partial = true
		default:
			limit = limit.atMost(watermark{at: created.after})
		}
	}
	return limit
}
