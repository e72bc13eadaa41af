package hosting

import (
	"context"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
)

// catchUpTimeout bounds one round of settingsQueries. A leader asks again at its next check of retention.
const catchUpTimeout = 5 * time.Second

// settingsQueries holds the leaders' questions for their current settings. A leader has one at a time.
type settingsQueries struct {
	wake chan struct{} // capacity 1; signals that waiting has grown

	mu      sync.Mutex // guards waiting
	waiting []settingsQuery
}

type settingsQuery struct {
	stream chunk.Incarnation
	answer func(replication.Settings, error)
}

// CurrentSettings implements replication.Config.CurrentSettings. Queries wait until Follow.
func (h *Host) CurrentSettings(stream chunk.Incarnation, answer func(replication.Settings, error)) {
	q := &h.queries
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiting = append(q.waiting, settingsQuery{stream, answer})
	wait.Signal(q.wake)
}

func (q *settingsQueries) take() []settingsQuery {
	q.mu.Lock()
	defer q.mu.Unlock()
	list := q.waiting
	q.waiting = nil
	return list
}

// answerQueries catches up once for all queries that wait, so 10,000 leaders cost the voters a few requests. A query that
// arrives meanwhile waits for the next round, because this one may have begun before a change that it must see.
func (h *Host) answerQueries(c *cluster.Cluster) {
	for {
		select {
		case <-h.queries.wake:
		case <-h.ctx.Done():
			return
		}
		list := h.queries.take()
		if len(list) == 0 {
			continue
		}
		ctx, cancel := context.WithTimeout(h.ctx, catchUpTimeout)
		err := c.CatchUp(ctx)
		cancel()
		view := c.View()
		for _, q := range list {
			switch s, exists := view.Incarnation(q.stream); {
			case err != nil:
				q.answer(replication.Settings{}, err)
			case !exists:
				q.answer(replication.Settings{}, catalog.ErrStreamMissing)
			default:
				q.answer(h.local.Settings(s), nil)
			}
		}
	}
}
