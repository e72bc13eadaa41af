package saving

import (
	"context"
	"errors"
	"hash/crc32"
	"slices"
	"strings"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// Another cluster's resume may have moved this cluster's parts to aside/. But aside/ may also hold other messages
// under the same offsets, so a part returns only if it is known to be from the stream's own log.

// recoverParts fills the gaps in a stream's parts from aside/, and returns the filled ranges. A dry run changes only o.
func recoverParts(ctx context.Context, folder objects.Store, s *catalog.Stream, o *layout.Objects, dry bool) ([]layout.Range, error) {
	found, err := findAside(ctx, folder, s, o)
	if err != nil || len(found) == 0 {
		return nil, err
	}
	// The other cluster's own parts have a later epoch, so readers would prefer them.
	var outranking []string
	o.Parts = slices.DeleteFunc(o.Parts, func(p layout.Part) bool {
		if hasGap(found, p.First, p.Next) {
			return false
		}
		outranking = append(outranking, p.Key())
		return true
	})
	var ranges []layout.Range
	for _, p := range found {
		o.Insert(p)
		if last := len(ranges) - 1; last >= 0 && p.First <= ranges[last].Next {
			ranges[last].Next = p.Next
		} else {
			ranges = append(ranges, p.Range())
		}
	}
	if dry {
		return ranges, nil
	}
	// In this order, an interrupted run leaves a gap, from whose end the next one continues.
	if err := moveAside(ctx, folder, outranking...); err != nil {
		return nil, err
	}
	for _, p := range slices.Backward(found) {
		if err := folder.Copy(ctx, layout.AsidePrefix+p.Key(), p.Key()); err != nil {
			return nil, err
		}
	}
	return ranges, nil
}

func hasGap(parts []layout.Part, first, next chunk.Offset) bool {
	_, gaps := layout.Cover(parts, first, next)
	return len(gaps) > 0
}

// findAside returns the stream's own parts in aside/ that the folder needs, in the order of their keys.
func findAside(ctx context.Context, folder objects.Store, s *catalog.Stream, o *layout.Objects) (found []layout.Part, _ error) {
	stored := &s.Stored
	if !hasGap(o.Parts, stored.First, stored.Next) {
		return nil, nil
	}
	aside := objects.Within(folder, strings.TrimSuffix(layout.AsidePrefix, "/"))
	listed, err := ListStream(ctx, aside, o.Stream)
	if err != nil {
		return nil, err
	}
	for _, p := range slices.Backward(listed.Of(o.Stream).In(o.Generation).Parts) {
		// A part before one that returns is tried even without a gap, because the other cluster may have filled that.
		successor, precedes := layout.Holder(found, p.Next)
		store := aside
		if !precedes {
			successor, _ = layout.Holder(o.Parts, p.Next)
			store = folder
		}
		wanted := precedes || hasGap(o.Parts, max(p.First, stored.First), p.Next)
		present := slices.ContainsFunc(o.Parts, func(q layout.Part) bool { return q.Next == p.Next && q.Digest == p.Digest && q.First <= p.First })
		flawed := slices.ContainsFunc(o.Flawed, func(f layout.Flaw) bool { return f.Key == p.Key() })
		if !wanted || present || flawed || p.Next <= stored.First || p.Next > stored.Next || !hasGap(found, p.First, p.Next) {
			continue
		}
		own, err := isOwn(ctx, s, p, store, successor)
		if own {
			_, err = ReadPart(ctx, aside, p, nil)
		}
		switch {
		case errors.Is(err, ErrDamaged), withheld(err):
		case err != nil:
			return nil, err
		case own:
			found = slices.Insert(found, 0, p)
		}
	}
	return found, nil
}

// isOwn reports whether p is from the stream's log. successor is the part in store that follows it, or zero.
func isOwn(ctx context.Context, s *catalog.Stream, p layout.Part, store objects.Store, successor layout.Part) (bool, error) {
	switch {
	case p.Next == s.Stored.Next:
		return p.Digest == s.Stored.Digest, nil
	case s.Stored.Since <= p.Epoch && p.Epoch <= s.Epoch: // a resume or a take-over begins above the epochs of all that it gives up
		return true, nil
	case successor.Next == 0:
		return false, nil
	}
	// The running digest must lead to the successor's. It covers each chunk's epoch, which a part does not record, so
	// this proof fails across a change of the leader.
	digest := p.Digest
	_, err := ReadPart(ctx, store, successor, func(c *archive.Chunk) error {
		if c.Next() > p.Next {
			digest = chunk.NextDigest(digest, &chunk.Header{
				Type: chunk.User, BaseOffset: c.BaseOffset, Records: c.Records, Timestamp: c.Timestamp, Epoch: successor.Epoch, DataCRC: crc32.ChecksumIEEE(c.Data),
			})
		}
		return nil
	})
	return err == nil && digest == successor.Digest, err
}
