package saving

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/bucket/objects/objectstest"
	"github.com/millrace/millrace/segstore/chunk"
)

// TestSimulation_carelessOperator gives the nodes wrong URLs and empty mounts, and archives, corrupts and hides
// objects, which return later. The operator follows all advice, and accepts every loss. No sweep may delete a part
// that retention still covers, and in the end every such message must be readable.
func TestSimulation_carelessOperator(t *testing.T) {
	t.Parallel()
	for seed := range *seeds / 2 {
		if testing.Short() && seed >= 2 {
			break
		}
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { (&operator{simulation: newSimulation(t, uint64(seed))}).run() })
		})
	}
}

type operator struct {
	*simulation
	// repairs undo the mistakes, the last one first.
	repairs []func()
}

func (o *operator) run() {
	c := o.owner
	o.changed = o.checkDeletion
	for i, limits := range []model{{local: 8}, {keep: 30}, {keep: 6, local: 4}, {local: 24}} {
		*c.create(fmt.Sprint("s", i), chunk.Incarnation(i+1), nodeIDs[i%3]) = limits
	}
	c.start()
	o.publishFor(40)
	for range 12 {
		o.blunder()
		o.publishFor(20 + o.random.IntN(20))
		o.followAdvice()
		o.publishFor(o.random.IntN(30))
		if o.random.IntN(4) == 0 {
			o.repair()
		}
	}
	o.set(func() { o.faults = 0 })
	o.goTo(testURL, nil)
	c.pass(2*o.settings.KeepDeleted + 10*time.Second) // the late requests arrive
	o.repair()
	o.followAdvice()
	c.pass(3 * o.settings.KeepDeleted)
	c.wantFindings(0)
	for s := range c.view().Streams() {
		if err := c.nodes[0].consume(s.Incarnation, 0); err != nil || s.Stored.Damaged != nil || s.Stored.First > o.released(s.Incarnation) {
			o.t.Errorf("the end: %s has %+v with %+v: %v", s.Name, s.Stored, s.Stored.Damaged, err)
		}
		o.set(func() {
			point, _ := o.inventory().Of(s.Incarnation).LastRestorePoint()
			o.checkMessages(s, o.released(s.Incarnation), point.From, &point)
		})
	}
}

func (o *operator) publishFor(seconds int) {
	for range seconds {
		o.owner.publish(o.owner.logs[o.pick().Incarnation], []int{10, 600, 4000}[o.random.IntN(3)])
		o.owner.pass(time.Second)
	}
}

func (o *operator) blunder() {
	c := o.owner
	o.set(func() { o.faults = o.random.IntN(2) * 3 })
	switch kind := o.random.IntN(8); kind {
	case 0, 1, 2:
		o.repairs = append(o.repairs, c.harm(o.random.Int(), []func([]byte) []byte{nil, truncated, corrupted}[kind]))
	case 3:
		for _, key := range c.data() {
			o.set(func() { o.withheld[key] = objects.ErrArchived })
		}
	case 4:
		o.goTo(o.settings.URL, new(objectstest.Memory))
	case 5:
		o.goTo("s3://mistyped", new(objectstest.Memory))
	default:
		o.goTo(testURL, nil)
	}
}

// goTo lets the nodes reach another store, or with nil the right one. The repair copies the parts from there.
func (o *operator) goTo(url string, place *objectstest.Memory) {
	left := o.elsewhere
	o.set(func() { o.elsewhere = place })
	if url != o.settings.URL {
		o.owner.stop()
		o.settings.URL = url
		o.owner.start()
	}
	if left == nil {
		return
	}
	o.repairs = append(o.repairs, func() {
		for _, key := range left.Keys(layout.PartsPrefix) {
			data, _ := left.Bytes(key)
			_ = o.bucket.Put(o.t.Context(), key, data)
		}
	})
}

func (o *operator) repair() {
	o.set(func() { clear(o.withheld) })
	for _, undo := range slices.Backward(o.repairs) {
		undo()
	}
	o.repairs = nil
}

// followAdvice ignores failures. The final checks show whether the last call has worked.
func (o *operator) followAdvice() {
	_, _, _ = o.owner.verify()
	changes, err := o.owner.resume(Resume{})
	o.owner.pass(2 * o.settings.Interval)
	if errors.Is(err, ErrWrongFolder) || slices.ContainsFunc(changes, func(c Change) bool { return len(c.Missing) > 0 }) {
		_, _ = o.owner.resume(Resume{AcceptLoss: true})
	}
}

// released returns the offset below which retention has released a stream. It does not trust the catalog.
func (o *operator) released(i chunk.Incarnation) chunk.Offset {
	m := o.owner.logs[i]
	return m.offsetAt(m.boundary(m.keep))
}

func (o *operator) checkDeletion(c *site, kind objects.Kind, key string, _ time.Time) {
	part, isPart := layout.ParsePart(key)
	if kind != objects.Delete || !isPart || part.Next <= o.released(part.Stream) {
		return
	}
	if _, aside := o.bucket.Bytes(c.state.Bucket().Cluster + "/" + layout.AsidePrefix + key); !aside {
		o.t.Errorf("invariant 4: %s is deleted, and retention still covers it", key)
	}
}
