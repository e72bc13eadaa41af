package catalog

import (
	"cmp"
	"slices"
)

// DeletedMax bounds the deleted streams that are kept. The largest super stream fits twice. The
// streams that no node has examined yet have a bound of the same size for themselves, so that a
// burst of empty ones pushes out no stream with messages.
const DeletedMax = 2 * PartitionsMax

// Content says whether a deleted stream has messages. It is zero until a node has looked.
type Content string

const (
	NoMessages  Content = "empty"
	HasMessages Content = "messages"
)

// limitDeleted enforces DeletedMax.
func (e *edit) limitDeleted() {
	if e.deleted.len() <= DeletedMax {
		return
	}
	var unexamined, empty, filled []*Deleted
	for _, d := range e.DeletedStreams() {
		switch d.Content {
		case NoMessages:
			empty = append(empty, d)
		case HasMessages:
			filled = append(filled, d)
		default:
			unexamined = append(unexamined, d)
		}
	}
	e.keepAtMost(unexamined, DeletedMax)
	e.keepAtMost(filled, DeletedMax)
	e.keepAtMost(empty, max(DeletedMax-len(filled), 0))
}

// keepAtMost drops the oldest stream of the virtual host that has the most, so that a busy tenant
// can't push out the streams of the others.
func (e *edit) keepAtMost(list []*Deleted, count int) {
	var vhosts []string
	kept := map[string][]*Deleted{}
	for _, d := range list {
		vhost := d.Stream.VHost
		if kept[vhost] == nil {
			vhosts = append(vhosts, vhost)
		}
		kept[vhost] = append(kept[vhost], d)
	}
	for range len(list) - count {
		most := slices.MaxFunc(vhosts, func(a, b string) int { return cmp.Compare(len(kept[a]), len(kept[b])) })
		e.purge(kept[most][0])
		kept[most] = kept[most][1:]
	}
}

// ExamineDeleted records which deleted streams have messages. Any copy can show that a stream has
// some, but only that of its last leader shows that it has none.
type ExamineDeleted struct {
	Empty  []Deletion `json:"empty,omitempty"`
	Filled []Deletion `json:"filled,omitempty"`
}

func (*ExamineDeleted) kind() string { return "deleted.examine" }

func (c *ExamineDeleted) apply(e *edit) []Outcome {
	record := func(list []Deletion, content Content) {
		for _, x := range list {
			if d, r := e.findDeleted(x); r == nil && d.Content != HasMessages {
				d.Content = content
				e.putDeleted(&d)
			}
		}
	}
	record(c.Filled, HasMessages)
	record(c.Empty, NoMessages)
	e.limitDeleted()
	return singleResult(nil)
}
