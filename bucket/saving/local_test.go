package saving

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
)

// This file gives the world's nodes the real rule of the local limits, and the real reader of history.

// History is a *history.Stream.
type History interface {
	segstore.History
	Saved() (retention.Saved, bool)
}

// NewHistory is set by history_test.go.
var NewHistory func(context.Context, *Config, *Service, func(chunk.Incarnation) *catalog.Stream) func(chunk.Incarnation, chunk.Epoch) History

// known returns the node's view of a stream, with the model's last recovery.
func (n *node) known(i chunk.Incarnation) *catalog.Stream {
	s, exists := n.View().Incarnation(i)
	if !exists {
		return nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	recovered := *s
	recovered.Recovered = n.logs[i].recovered
	return &recovered
}

// savedAtLeaders returns what the leaders of the streams with a local limit know of the bucket.
func (c *site) savedAtLeaders() map[chunk.Incarnation]retention.Saved {
	all := map[chunk.Incarnation]retention.Saved{}
	for s := range c.view().Streams() {
		if at := slices.Index(nodeIDs, s.Leader.Node); c.logs[s.Incarnation].local > 0 && at >= 0 && at < len(c.nodes) {
			all[s.Incarnation], _ = c.nodes[at].history(s.Incarnation, 0).Saved()
		}
	}
	return all
}

// beforeLog does for a cursor what the Reader of a log does.
type beforeLog struct {
	segstore.Cursor
	history History
	start   chunk.Offset
}

func (c beforeLog) Next(q *segstore.Demand) (segstore.View, bool, error) {
	q.From = max(q.From, c.history.First())
	q.Below = c.start
	if q.From >= q.Below {
		return segstore.View{}, false, nil
	}
	return c.Cursor.Next(q)
}

// consume reads a stream on a node, from its beginning up to the log's present start. It pauses after each chunk.
// It returns an ErrHistory if the bucket fails, and another error if the reader breaks an invariant.
func (n *node) consume(i chunk.Incarnation, pause time.Duration) error {
	n.mu.Lock()
	m := *n.logs[i]
	current, exists := n.state.Incarnation(i)
	n.mu.Unlock()
	if !exists || n.known(i) == nil { // the node has no replica
		return nil
	}
	// All nodes share the model's log. A real one moves its start only after it has promised the epoch.
	h, start, woken := n.history(i, current.Epoch), m.offsetAt(m.start), make(chan struct{}, 1)
	r := segstore.NewReader(beforeLog{h.Open(), h, start}, 0)
	defer r.Close()
	r.Wake = func() { wait.Signal(woken) }
	for due := chunk.Offset(0); due < start; {
		began := time.Now()
		v, ok, err := r.Next(0)
		if waited := time.Since(began); waited > 0 {
			return fmt.Errorf("invariant 3: the reader has waited %v", waited)
		}
		if errors.Is(err, segstore.ErrNotReady) {
			<-woken
			continue
		}
		s, exists := n.view().Incarnation(i)
		if err != nil || !exists {
			return err
		}
		at := start
		if ok {
			at = v.Header.BaseOffset
		}
		from := min(max(due, s.Stored.First), at)
		skips := s.Stored.Damage().Accepted.Between(from, at) < uint64(at-from)
		if at < due || skips || ok && !bytes.Equal(v.Data, m.chunks[at/2].Data) {
			return fmt.Errorf("invariant 2: offset %d is due, the stream begins at %d, and the reader gets %d", due, s.Stored.First, at)
		}
		v.Release()
		r.Rest()
		due = at + 2
		time.Sleep(pause)
	}
	return nil
}

// More goes wrong between the dry run and the operator's answer.
func TestResume_givesUpOnlyWhatWasAccepted(t *testing.T) {
	scene(t, 4, func(t *testing.T, c *site, m *model) {
		c.hide(2)
		accepted := c.mustResume(Resume{Dry: true, AcceptLoss: true})
		c.hide(2)
		got := c.mustResume(Resume{Accepted: accepted, AcceptLoss: true})
		if fmt.Sprint(got[0].Lost, got[0].Missing) != "[offsets 8 to 11] [offsets 12 to 15]" {
			t.Errorf("resume says %+v", got)
		}
		c.locked(func() { m.chunks = slices.Clone(m.chunks[:18]) })
		c.pass(time.Second)
		if _, err := c.resume(Resume{Accepted: accepted}); err == nil || !strings.Contains(err.Error(), "would give up offsets 36 to 39") {
			t.Errorf("the resume ends with %v", err)
		}
		if s := c.stored(1); s.First != 0 || len(c.bucket.Keys(layout.AsidePrefix)) > 0 {
			t.Errorf("%+v\n%s", s, strings.Join(c.data(), "\n"))
		}
	})
}

// After a recovery of the cluster, the catalog knows nothing of the parts that precede a log.
func TestStart_keepsForgottenParts(t *testing.T) {
	scene(t, 4, func(t *testing.T, c *site, _ *model) {
		s, _ := c.view().Incarnation(1)
		c.must(&catalog.ResumeStream{Stream: 1, Epoch: s.Epoch, Next: s.Stored.Next, Stored: catalog.Stored{Since: s.Epoch + 1}})
		c.pass(3 * c.settings.KeepDeleted)
		if s := c.stored(1); s.First != 0 || s.Halt == "" {
			t.Fatalf("%+v", s)
		}
		c.mustResume(Resume{})
		if s := c.stored(1); s.First != 0 || s.Next != 40 {
			t.Errorf("%+v", s)
		}
	})
}
