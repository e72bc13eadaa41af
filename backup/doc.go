// Package backup serves the HTTP calls that copy a stream out of a cluster and into one.
//
// The commands backup, restore, stream export and stream import use these calls, and so do
// the mirrors of another cluster. They are not part of the public API.
//
//	export   stream ─▶ pause ─▶ source ─▶ cut ─▶ chunks …
//	import   room ─▶ probe ─▶ begin ─▶ cut ─▶ (append ─▶ chunks) … ─▶ cut ─▶ finish
//	mirror   fetch ─▶ chunks … ─▶ fetch …
//
// The calls "cut" and "room" return a restore point (a stream's state at one moment) and the nodes' free space.
// "pause" stops the cleaners, "source" picks the replica to read, and "probe" tests a proxy's limit on bodies.
//
// A node keeps no state that a call relies on, and every call may be repeated on any node. A command
// can therefore continue after any crash. Calls name a stream by its incarnation, so they
// never reach a later stream of the same name.
//
// An administrator may make every call. Permissions don't apply, because an administrator
// could grant them anyway, and a backup must cover all virtual hosts.
//
// freespace.go keeps a restore from filling a disk. routes.go runs on the node that receives a
// call, and leader.go on the stream's leader. survivor.go finds and reads the best copy of a
// stream that has no leader. fetch.go and ahead.go save mirrors their round trips. tracking.go lists
// the stored offsets and sequences of a restore point. packed.go checks packed entries from outside.
// cleaning.go has what compact topics need. Package plan has the decisions of the commands.
package backup
