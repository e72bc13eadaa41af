package catalog

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

func (w *world) deleteSuperOf(partitions int) (keys []string) {
	w.t.Helper()
	create := &CreateSuperStream{VHost: "/", Name: "sales"}
	for i := range partitions {
		keys = append(keys, fmt.Sprint(partitions-i)) // the names don't give the order
		create.Partitions = append(create.Partitions, NewPartition{newStream("sales-"+keys[i], "n1"), keys[i]})
	}
	w.ok(create)
	w.ok(&DeleteSuperStream{VHost: "/", Name: "sales", KeepMillis: 1000})
	return keys
}

func (w *world) completion() *UndeleteStreams {
	c := &UndeleteStreams{Super: "sales"}
	x := w.state.DeletedSuperStreams("/", "sales")[0]
	for _, d := range x.Deleted {
		c.Streams = append(c.Streams, d.Deletion())
	}
	for _, s := range x.Back {
		c.Back = append(c.Back, s.Incarnation)
	}
	return c
}

// Whatever single partitions go through, one command restores the keys in their order.
func TestUndelete_completesASuperStream(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		w := newWorld(t, "n1")
		w.upgrade()
		keys := w.deleteSuperOf(1 + random.IntN(5))
		for step := range random.IntN(12) {
			id := newStream("sales-"+keys[random.IntN(len(keys))], "n1").Incarnation
			if d, isDeleted := w.state.Deleted(id); isDeleted {
				w.ok(&UndeleteStreams{Streams: []Deletion{d.Deletion()}, As: when(random.IntN(4) == 0, fmt.Sprint("renamed", step))})
			} else {
				s, _ := w.state.Incarnation(id)
				w.deleteKeeping(s)
			}
		}
		var err error
		if w.state, err = Restore(w.state.Encode()); err != nil {
			t.Fatal(err)
		}
		w.ok(w.completion())
		super, _ := w.state.SuperStream("/", "sales")
		inPlace := func(p Partition, key string) bool {
			return p.Key == key && w.get(p.Stream).Incarnation == newStream("sales-"+key, "n1").Incarnation
		}
		if !slices.EqualFunc(super.Partitions, keys, inPlace) || len(w.state.DeletedSuperStreams("/", "sales")) > 0 {
			t.Fatalf("seed %d: the partitions are %v, and want the keys %v", seed, super.Partitions, keys)
		}
	}
}

func TestUndelete_takesNoStrangerAsAPartition(t *testing.T) {
	w := newWorld(t, "n1")
	w.upgrade()
	w.deleteSuperOf(3)
	for _, d := range w.state.DeletedStreams()[:2] {
		w.ok(&UndeleteStreams{Streams: []Deletion{d.Deletion()}})
	}
	stranger := w.stream("other", "n1")
	c := w.completion()
	c.Back[0] = stranger.Incarnation
	w.refused(c, ErrNotKept)
	c.Back[0] = c.Back[1]
	w.refused(c, ErrNotKept)
	c.Back[0] = 0xdead
	w.refused(c, ErrStreamMissing)
	w.refused(&UndeleteStreams{Back: c.Back}, ErrBadArgument)
}
