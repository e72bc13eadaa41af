package restoring

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/bucket/saving"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// This file finds out up to which time a folder is complete. A cluster that has halted its uploads writes
// nothing, so its folder looks like that of a dead one. In both cases the last lease says what the folder
// had. A lease is the object that a cluster rewrites in every interval to show that it owns the folder.

// leaseAttempts bounds the retries when a running cluster replaces its lease between our list and our read.
const leaseAttempts = 3

// readLease returns the newest lease's statement. Call it before listing other objects. An earlier list could lack
// objects that the statement names, and they would seem to have vanished. Errors: *Damage, ErrStore.
func (s *Source) readLease(ctx context.Context) (statement *saving.Statement, _ error) {
	for range leaseAttempts {
		l, err := s.list(ctx, layout.LeasesPrefix)
		if err != nil {
			return nil, err
		}
		if len(l.own.Leases) == 0 {
			continue
		}
		newest := l.own.Leases[len(l.own.Leases)-1]
		err = s.retry(ctx, func() (err error) {
			statement, err = saving.ReadLease(ctx, s.folder, newest)
			return err
		})
		blank := err == nil && statement.Streams == nil // a take-over has found no lease to repeat
		if blank || errors.Is(err, saving.ErrDamaged) {
			return nil, &Damage{Key: layout.LeaseKey(newest), Why: "is damaged"}
		}
		if !errors.Is(err, objects.ErrNotFound) {
			return statement, err
		}
	}
	return nil, &Damage{Key: layout.LeasesPrefix, Why: "is empty"}
}

func (st *State) loadLease(ctx context.Context) error {
	st.lease = new(saving.Statement)
	if st.source.Aside {
		return nil
	}
	statement, err := st.source.readLease(ctx)
	if d, damaged := errors.AsType[*Damage](err); damaged {
		st.NoLease = fmt.Errorf("%w, so the cluster may have halted, and the newest objects may be missing", d)
		return nil
	}
	st.lease = cmp.Or(statement, st.lease)
	return err
}

// endedOutages returns the outages after which a new cluster has written more than the lost one's lease. Until then,
// that lease still tells how far each stream is complete.
func (st *State) endedOutages() []catalog.Outage {
	if len(st.lease.Outages) == 0 {
		return nil
	}
	last := st.lastUpload()
	return slices.DeleteFunc(slices.Clone(st.lease.Outages), func(o catalog.Outage) bool { return last <= o.To })
}

// lastUpload returns the time of the newest lease, manifest or restore point.
func (st *State) lastUpload() chunk.Timestamp {
	last := st.lease.Time
	for _, m := range st.listing.own.Manifests {
		last = max(last, m.Time)
	}
	for _, i := range st.listing.streams() {
		point, _ := st.listing.own.Of(i).LastRestorePoint()
		last = max(last, point.Time)
	}
	return last
}

// outageAt returns the union of the outages that contain a time, or nil.
func outageAt(outages []catalog.Outage, t chunk.Timestamp) (union *catalog.Outage) {
	for _, o := range outages {
		if o.Contains(t) {
			union = cmp.Or(union, &o)
			*union = catalog.Outage{From: min(union.From, o.From), To: max(union.To, o.To)}
		}
	}
	return union
}

// beforeOutage corrects a time up to which something seems complete. The objects of a new cluster prove nothing
// about the outage before it.
func (st *State) beforeOutage(complete chunk.Timestamp) chunk.Timestamp {
	if o := cmp.Or(st.Outage, outageAt(st.outages, complete)); o != nil {
		return min(complete, o.From)
	}
	return complete
}

// judgeManifests sets st.Complete, the time up to which the saved definitions are known to be complete. It returns a
// Damage if the lease names a manifest newer than last, and the restore may need that vanished manifest.
func (st *State) judgeManifests(last layout.Manifest) error {
	stated := st.lease.Manifest
	st.Complete = st.beforeOutage(last.Time)
	if cmp.Or(cmp.Compare(last.ClockMillis, stated.ClockMillis), cmp.Compare(last.Time, stated.Time)) >= 0 {
		st.Complete = st.beforeOutage(max(last.Time, stated.Complete))
	} else if st.query.Until > last.Time {
		return &Damage{Key: layout.ManifestsPrefix, Why: "lacks the definitions that were saved at " + TimeText(stated.Time)}
	}
	return nil
}

// judge compares a stream's last restore point with the lease. It records in p up to which time the stream is
// complete, whether it was deleted, and whether a restore point that the lease names has vanished.
func (p *Plan) judge(lease *saving.Statement) {
	stated, live := lease.Streams[p.Stream]
	var last layout.RestorePoint
	if len(p.restorePoints) > 0 {
		last = *p.restorePoints[len(p.restorePoints)-1].restorePoint
	}
	p.Complete = last.Time
	switch {
	case p.stop != NoEnd && p.chosen < len(p.restorePoints)-1: // an interrupted restore keeps its older restore point
		p.Complete = p.Saved
	case p.bounds.Until <= last.Time:
	case last.Place().Compare(stated.Place()) < 0:
		p.vanished = &stated
	case live:
		p.Complete = max(last.Time, stated.Complete)
	case len(p.restorePoints) > 0 && p.restorePoints[0].time < lease.Time:
		p.Deleted = true
	}
}

// findGivenUp looks for a restore point that `bucket resume` has given up and moved to aside/, and
// that may have had changes up to the wanted time. Such a restore point lies between the two
// restore points of the main folder that enclose that time.
func (p *Plan) findGivenUp(aside *layout.Objects) {
	at := lastIndex(p.restorePoints, func(c piece) bool { return c.time <= p.bounds.Until })
	if at < 0 && p.Basis == LaterRestorePoint || at >= 0 && p.restorePoints[at].time == p.bounds.Until {
		return // Inexact says so already, or the restore point is exact
	}
	for _, c := range withFlawed(aside.RestorePoints, aside.Flawed, layout.ParseRestorePoint) {
		follows := at < 0 || c.Place().Compare(p.restorePoints[at].restorePoint.Place()) > 0
		precedes := at+1 == len(p.restorePoints) || c.Place().Compare(p.restorePoints[at+1].restorePoint.Place()) < 0
		if follows && precedes {
			p.givenUp = &c
		}
	}
}

// Doubt says why the stream may lack newer messages or stored offsets, whatever Complete is. It returns "" if nothing suggests that.
func (p *Plan) Doubt() string {
	switch {
	case p.givenUp != nil:
		return fmt.Sprintf("bucket resume has moved a later state of it to %s/aside; that has the stored offsets of %s, and the messages before offset %d",
			p.source.URL, TimeText(p.givenUp.Time), p.givenUp.Next)
	case p.vanished != nil:
		return fmt.Sprintf("its last restore point has vanished from the bucket; that had the stored offsets of %s, and the messages before offset %d",
			TimeText(p.vanished.Time), p.vanished.Next)
	case p.Halt != "":
		return fmt.Sprintf("its uploads were halted, so it may lack what came after %s (%s)", TimeText(p.Saved), p.Halt)
	case p.Basis == NoRestorePoint:
		return "the bucket has parts of it but no restore point, so it lacks its stored offsets, and may lack newer messages"
	case len(p.skipped) > 0:
		return fmt.Sprintf("it lacks what was accepted as lost: %.300s", strings.Trim(fmt.Sprint(p.skipped), "[]"))
	}
	return ""
}

// TimeText returns a time as --until takes it.
func TimeText(t chunk.Timestamp) string {
	return time.UnixMilli(int64(t)).UTC().Format("2006-01-02T15:04:05.000Z")
}
