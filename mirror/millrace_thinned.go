package mirror

import (
	"context"
	"errors"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// The source and the mirror of a compact topic each run their own cleaner, so their chunks differ. A mirror takes a
// thinned chunk as it comes, and checks itself by the two rules of chunk.Cleaned.

// newCopy is the only remedy for a mirror that may hold a value whose tombstone it can't get.
const newCopy = "delete it here with millrace stream delete, so that the feed copies it anew"

var errThinnedTooEarly = errors.New("the source has compacted it, and a mirror of that needs release 0.11 on all nodes of this cluster")

// fitThinned shortens the hole of a thinned chunk in which the mirror ends.
//
// The source has then removed the mirror's last chunk, by which a mirror otherwise notices that its source has lost
// messages or was created again. Those would stay in the mirror, where no tombstone deletes them. So it asks for other
// proof that both have one history: the same timeline, and no offset gap in place of its last message.
func (f *fromMillrace) fitThinned(ctx context.Context, c *chunk.Content) error {
	if f.parts.Cluster.View().Agreed() < catalog.Release011 {
		return errThinnedTooEarly
	}
	t := f.tail
	if t.hadMessages() && c.Start() < t.next && t.next <= c.BaseOffset {
		source, err := f.source.lookUp(ctx, f.stream.Name)
		if err != nil {
			return err
		}
		if source.Incarnation != f.remote.incarnation {
			return errMissing
		}
		if source.Gaps.Between(t.next-1, t.next) > 0 || source.Timeline.ID != f.current().Timeline().ID {
			return t.diverged("the source was restored, recovered or created again, and compaction has removed its message at offset %d, so the mirror may differ; %s",
				t.next-1, newCopy)
		}
	}
	c.Fit(t.next)
	return nil
}

// admit counts a new chunk. It halts the mirror if the source has dropped a tombstone that it needs.
func (t *tail) admit(c *chunk.Content) error {
	if !t.cleaned.Admits(t.next, c.Thin.Purge) {
		return t.overtaken("the source has dropped tombstones before they were copied, so deleted keys would stay; %s", newCopy)
	}
	t.cleaned.Add(c.Start(), c.Records, c.Thin)
	return nil
}

// lacksKeys reports whether a mirror that ends at next may lack keys. It does not count those that its source lacks too,
// because an operator has given them up there and left an offset gap.
func lacksKeys(gaps chunk.Holes, next, horizon chunk.Offset) bool {
	return archive.Reach(gaps, next) < horizon
}

// keys finds a mirror that has stopped in the middle of a compacted range.
func (a *streamAudit) keys() {
	at := qualifiedNameOf(a.stream)
	if a.noGap && a.here.next < a.horizon {
		a.add(Refuses, KindNoGap, at, "its new messages must follow an offset gap, because it lacks offsets up to %d that compaction has relied on", a.horizon)
	}
	if lacksKeys(a.stream.Gaps, a.here.next, a.horizon) {
		a.add(Refuses, KindCompact, at, "it may lack keys: it ends at offset %d, and compaction has removed values whose replacements lie before %d", a.here.next, a.horizon)
	}
}

// checkKeys repeats the audit's check while the mirror is frozen, because it has gone on copying since.
func (w *worker) checkKeys(m mirrorState) error {
	w.planGap(&m)
	unaccepted := lacksKeys(w.gaps(), m.Next, m.Horizon) && !m.MayLackKeys
	if unaccepted || m.ContinuesAt < m.Horizon {
		return errLacksKeys
	}
	return nil
}

var errLacksKeys = errors.New("it has copied compacted messages since the check, and may now lack keys; try again")
