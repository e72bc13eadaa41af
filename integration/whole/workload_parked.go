package whole

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/millrace/millrace/client"
)

// A running consumer soon replaces a lost offset. So the operator also sets and deletes offsets that nobody stores
// again. They must outlast snapshots, compaction, retention, new replicas and switches.

type parkedOffset struct {
	stream, name string
	deleted      bool
	changed      time.Time
	recovered    bool // a disaster may have rewound it, but must not lose it
}

// parkOffset sets another such offset. Every second one is deleted again.
func (w *world) parkOffset() {
	l := w.workload
	if len(l.bookmarks) == 0 || !w.protected() {
		return
	}
	l.calms++
	o := parkedOffset{stream: l.flows[0].name, name: fmt.Sprint("parked", l.calms)}
	if !w.setOffset(o.stream, o.name, `{"offset":1}`) {
		return
	}
	if o.deleted = len(l.parked)%2 == 1; !o.deleted || w.administer(http.MethodDelete, "streams", o.stream+"/tracking/"+o.name+"?accept=connected", "") {
		o.changed = time.Now()
		l.parked = append(l.parked, o)
	}
}

// recoverParked gives up the changes that a disaster may have lost.
func (l *workload) recoverParked(saved time.Time) {
	l.parked = slices.DeleteFunc(l.parked, func(o parkedOffset) bool { return !o.changed.Before(saved) })
	for i := range l.parked {
		l.parked[i].recovered = true
	}
}

// checkParked takes the log of their stream. A rewind ends at its first message.
func (w *world) checkParked(log storedLog) {
	w.inquire("the operator's offsets", func(ctx context.Context, c *client.Conn) error {
		for _, o := range w.workload.parked {
			next, known, err := c.QueryPosition(ctx, o.name, o.stream)
			if err != nil {
				return err
			}
			rewound := o.recovered && next <= max(1, log.entries[0].offset)
			if moved := known && next != 2 && !rewound; moved || known == o.deleted {
				w.fail("M4: the operator has left %+v at offset 1, but it would resume at %d", o, next)
			}
			w.events.add("parked offsets", 1)
		}
		return nil
	})
}
