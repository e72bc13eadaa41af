package client

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
)

// unsentIDs remembers the publishing ids of calls that failed before they reached an outbox. No higher
// id may overtake them, because the broker would then drop them as duplicates for ever.
type unsentIDs struct {
	mu  sync.Mutex
	ids map[string][]unsentID // by stream or super stream; ascending
}

type unsentID struct {
	id         uint64
	routingKey string
}

// add records messages that were not queued.
func (u *unsentIDs) add(stream string, messages []Message) {
	u.mu.Lock()
	defer u.mu.Unlock()
	ids := u.ids[stream]
	for i := range messages {
		if id := messages[i].PublishingID; id != 0 {
			ids = append(ids, unsentID{id: id, routingKey: messages[i].RoutingKey})
		}
	}
	slices.SortFunc(ids, func(a, b unsentID) int { return cmp.Compare(a.id, b.id) })
	if u.ids == nil {
		u.ids = map[string][]unsentID{}
	}
	u.ids[stream] = slices.CompactFunc(ids, func(a, b unsentID) bool { return a.id == b.id })
}

// admit refuses messages that would overtake an unsent id. Otherwise it forgets the ids that they repeat.
func (u *unsentIDs) admit(stream string, messages []Message) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	ids := u.ids[stream]
	for i := 0; i < len(messages) && len(ids) > 0; i++ {
		switch id := messages[i].PublishingID; {
		case id > ids[0].id:
			return overtakeError(id, ids[0].id)
		case id == ids[0].id:
			ids = ids[1:]
		}
	}
	if len(ids) == 0 {
		delete(u.ids, stream)
	} else {
		u.ids[stream] = ids
	}
	return nil
}

func overtakeError(id, failed uint64) error {
	return fmt.Errorf("%w: %d before %d, whose call has failed; send that again, or open a new Client", ErrOrder, id, failed)
}

func (u *unsentIDs) list(stream string) []unsentID {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Clone(u.ids[stream])
}

func (u *unsentIDs) remove(stream string, gone map[unsentID]bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.ids[stream] = slices.DeleteFunc(u.ids[stream], func(id unsentID) bool { return gone[id] })
}
