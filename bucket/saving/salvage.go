package saving

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// Each round reads the messages after the last part from the log again. If the log is damaged there, the last
// restore point has a good copy. This file turns that copy into a part, so that uploads go on after it.

// recordedPoint finds the restore point that the catalog knows.
func recordedPoint(o *layout.Objects, stored *catalog.Stored) (_ layout.RestorePoint, found bool) {
	want := &stored.RestorePoint
	at := slices.IndexFunc(o.RestorePoints, func(c layout.RestorePoint) bool {
		return c.Epoch == want.Epoch && c.ClockMillis == want.ClockMillis && c.Next == want.Next
	})
	if at < 0 {
		return layout.RestorePoint{}, false
	}
	return o.RestorePoints[at], true
}

// digests returns what Objects.Differs needs to know of the log. A digest covers all earlier messages, so if the
// log is damaged at the end of the parts, its agreement with the recorded restore point answers for that end too.
func (r *round) digests(later *layout.Objects) (*layout.Log, error) {
	stored := &r.stream.Stored
	// The log may be damaged at Stored.First, which matters only if an object ends there.
	probes := later.Probes(&catalog.Stored{First: stored.Next, Next: stored.Next})
	log, err := compareWith(r.log, r.restorePoint, probes)
	point, found := recordedPoint(later, stored)
	if !errors.Is(err, segstore.ErrDamaged) || !found || point.Next <= stored.Next {
		return log, err
	}
	log, again := compareWith(r.log, r.restorePoint, slices.DeleteFunc(probes, func(o chunk.Offset) bool { return o == stored.Next }))
	if again != nil {
		return nil, again
	}
	if log.Digests[point.Next] != point.Digest {
		return nil, err
	}
	log.Digests[stored.Next] = stored.Digest
	return log, nil
}

// salvage returns a file with the recorded restore point's messages that follow a part. damage is the log's error.
func (r *round) salvage(ctx context.Context, after layout.Part, damage error) (*file, error) {
	var later layout.Inventory
	folder := r.config.folder(r.bucket)
	stored := &r.stream.Stored
	if err := list(ctx, folder, &later, layout.RestorePointsOf(r.incarnation), layout.RestorePointsFrom(r.incarnation, stored.RestorePoint)); err != nil {
		return nil, err
	}
	point, found := recordedPoint(later.Of(r.incarnation), stored)
	if !found || point.From > after.Next {
		return nil, damage
	}
	f := newFile(after)
	_, err := ReadRestorePoint(ctx, folder, point, func(c *archive.Chunk) error {
		if c.Next() <= after.Next {
			return nil
		}
		return f.add(c)
	})
	if err != nil {
		return nil, fmt.Errorf("%w, and the last restore point can't replace it: %w", damage, err)
	}
	f.part.Digest = point.Digest
	return f, nil
}
