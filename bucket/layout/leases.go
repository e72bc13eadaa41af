package layout

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
)

// JudgeLeases returns why a cluster must not use its folder, or "". A lease is a numbered object
// that a cluster keeps replacing to show that it owns the folder. b must have been current when
// the list began. The result holds only if b has not changed since.
//
// A lease with a lower number than the one that we hold is a leftover. It may be a late upload of
// our own. If another cluster wrote it, such as one on a copy of our data directories, that
// cluster finds our higher lease, and stops saving.
func JudgeLeases(b *catalog.Bucket, listed []catalog.Lease) string {
	if c, found := Rival(b, listed); found {
		return fmt.Sprintf("another cluster has written %s/%s; one of the two runs on a copy of the other's data", b.Cluster, LeaseKey(c))
	}
	if b.Held.Random != 0 && !slices.Contains(listed, b.Held) {
		return fmt.Sprintf("this cluster's claim %s/%s is missing; the folder is not mounted, was emptied, or was used by another cluster", b.Cluster, LeaseKey(b.Held))
	}
	return ""
}

// Rival returns a lease of another cluster that is no leftover.
func Rival(b *catalog.Bucket, listed []catalog.Lease) (_ catalog.Lease, found bool) {
	for _, c := range listed {
		if c.Serial >= b.Held.Serial && c != b.Held && !slices.Contains(b.Pending, c) {
			return c, true
		}
	}
	return catalog.Lease{}, false
}

// Left reports whether a take-over has left the folder, and no cluster has used it since. The inventory must have
// the keys below LeftPrefix and LeasesPrefix.
func (v *Inventory) Left() bool {
	return v.leftUpTo > 0 && !slices.ContainsFunc(v.Leases, func(c catalog.Lease) bool { return c.Serial > v.leftUpTo })
}
