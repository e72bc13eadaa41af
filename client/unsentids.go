package client

import (
	"fmt"
	"slices"
	"sync"
)

// unsentIDs remembers the publishing ids of calls that failed before they reached an outbox. No higher
// id may overtake them, because the broker would then drop them as duplicates for ever.
type unsentIDs struct {
	mu  sync.Mutex
	ids map[string][]uint64 // by stream or super stream; ascending
}

// add records messages that were not queued.
func (u *unsentIDs) add(stream string, messages []Message) {
	u.mu.Lock()
	defer u.mu.Unlock()
	ids := u.ids[stream]
	for i := range messages {
		if id := messages[i].PublishingID; id != 0 {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	if u.ids == nil {
		u.ids = map[string][]uint64{}
	}
	u.ids[stream] = slices.Compact(ids)
}

// admit refuses messages that would overtake an unsent id. Otherwise it forgets the ids that they repeat.
func (u *unsentIDs) admit(stream string, messages []Message) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	ids := u.ids[stream]
	for i := 0; i < len(messages) && len(ids) > 0; i++ {
		switch id := messages[i].PublishingID; {
		case id > ids[0]:
			return fmt.Errorf("%w: %d before %d, whose call has failed; send that again, or open a new Client", ErrOrder, id, ids[0])
		case id == ids[0]:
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
