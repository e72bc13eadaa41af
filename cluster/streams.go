package cluster

import (
	"context"
	"fmt"
	"sync"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// SetRetention changes a stream's retention limits.
func (c *Cluster) SetRetention(ctx context.Context, vhost, name string, change catalog.RetentionChange) error {
	stream, ok := c.View().Stream(vhost, name)
	if !ok {
		return missing(vhost, name)
	}
	return c.define(ctx, &catalog.SetRetention{VHost: vhost, Name: name, Incarnation: stream.Incarnation, Change: change})
}

// Finality says whether a deletion can be undone.
type Finality bool

const (
	Undoable Finality = false // the files stay for Config.UndeleteWindow
	ForGood  Finality = true  // the files are removed in the background
)

func (f Finality) keepMillis(c *Cluster) int64 {
	if f == ForGood {
		return 0
	}
	return c.keepMillis
}

// DeleteStream deletes a stream on all nodes. The name is free when it returns.
func (c *Cluster) DeleteStream(ctx context.Context, vhost, name string, f Finality) error {
	stream, ok := c.View().Stream(vhost, name)
	if !ok {
		return missing(vhost, name)
	}
	old := catalog.OldStream{VHost: vhost, Name: name, Incarnation: stream.Incarnation}
	return c.delete(ctx, &catalog.DeleteStreams{Streams: []catalog.OldStream{old}, KeepMillis: f.keepMillis(c)}, f)
}

// DeleteOrphans deletes the mirrors whose streams the source has deleted, so that an undelete works. A dry run only
// returns the refusal.
func (c *Cluster) DeleteOrphans(ctx context.Context, promotions []catalog.ChangeMirror, dryRun bool) error {
	body := &catalog.DeleteOrphans{Promotions: promotions, KeepMillis: Undoable.keepMillis(c)}
	if dryRun {
		_, result, _ := c.View().Do(catalog.Command{Body: body})
		return result.Err()
	}
	return c.delete(ctx, body, Undoable)
}

// delete carries out a command that deletes streams.
func (c *Cluster) delete(ctx context.Context, body catalog.Body, f Finality) error {
	if err := c.announceDeletion(ctx, body, f); err != nil {
		return err
	}
	return c.define(ctx, body)
}

// announceDeletion finds the streams in tiered storage that a command would delete, and passes them
// to the node's callback, which may refuse the deletion.
func (c *Cluster) announceDeletion(ctx context.Context, body catalog.Body, f Finality) error {
	switch body.(type) {
	case *catalog.DeleteStreams, *catalog.DeleteSuperStream, *catalog.DeleteVHost, *catalog.DeleteOrphans:
	default:
		return nil
	}
	view := c.View()
	if c.deleting == nil || view.Bucket() == nil {
		return nil
	}
	var saved []*catalog.Stream
	_, _, changes := view.Do(catalog.Command{Body: body})
	for _, x := range changes {
		if x.Kind == catalog.StreamChanged && x.Stream == nil && x.Before.Saved() {
			saved = append(saved, x.Before)
		}
	}
	return c.deleting(ctx, saved, f)
}

func missing(vhost, name string) error {
	return fmt.Errorf(`%w: "%s" in virtual host "%s"`, catalog.ErrStreamMissing, name, vhost)
}

// DeleteSuperStream deletes a super stream and its partitions.
func (c *Cluster) DeleteSuperStream(ctx context.Context, vhost, name string, f Finality) error {
	return c.delete(ctx, &catalog.DeleteSuperStream{VHost: vhost, Name: name, KeepMillis: f.keepMillis(c)}, f)
}

// Deleted tells whether this process has seen the deletion of a stream.
func (c *Cluster) Deleted(i chunk.Incarnation) bool {
	c.deletions.mu.Lock()
	defer c.deletions.mu.Unlock()
	return c.deletions.streams[i]
}

// deletions remembers the deletions that this process has applied, including those replayed from
// raft's log. The files of such a stream can go, unless the catalog keeps it or lists it again. A
// stream that is merely absent from a snapshot is different: the catalog may have been rolled back.
type deletions struct {
	mu      sync.Mutex // guards streams
	streams map[chunk.Incarnation]bool
}

// deletionsMax bounds that memory. The folders of further streams go to quarantine instead.
const deletionsMax = 1 << 16

func (d *deletions) changed(changes []catalog.Change) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := range changes {
		c := &changes[i]
		if gone := c.Kind == catalog.StreamChanged && c.Stream == nil || c.Kind == catalog.KeepingEnded; gone && len(d.streams) < deletionsMax {
			if d.streams == nil {
				d.streams = map[chunk.Incarnation]bool{}
			}
			d.streams[c.Before.Incarnation] = true
		}
	}
}
