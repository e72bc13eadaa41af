// Package protocol has the rules by which the replicas of a stream elect a leader and agree on the
// log.
//
// It implements the rules A1–F9 of PROTOCOL.md as step functions, which take one input
// and return actions. It knows a chunk's position (LSN, epoch, offset, digest) but never
// its bytes. It has no clock, disk, network or goroutine, so a simulator can replay any
// run. The driver, package replication, performs the actions.
//
// Read Replica first, then its two roles, Leader and Follower. EpochTable finds where two logs
// diverge, Commitment decides what is committed, and SelectLeader decides an election, and so a
// failover. A stream with one replica uses the same code and is its own quorum.
//
// # How a driver uses it
//
// One goroutine at a time calls Replica.Step and performs the outputs in order:
//
//	for each event {
//		for _, o := range r.Step(now, input, out[:0]) {
//			switch o.Kind {
//			case OutWrite:    append the chunk's bytes to the log
//			case OutSync:     remember o.ID
//			case OutSend:     give o.Message and its payload to the link
//			case OutPersist:  sync o.Journal, then step InPersisted{ID: o.ID}
//			case OutCommit:   wake consumers and confirm publishes
//			...
//			}
//		}
//	}
//	if a sync was requested: sync once, then step InDurable{ID, LSN}
//	set a timer for r.Deadline()
//
// A single replica goes through these steps. More replicas only add messages.
//
//	New(self, run, limits, recovered)
//	InFence{Epoch, ID}            → OutPersist → InPersisted{ID} → OutReport{ID, Report}
//	InAssign{Assignment, Known}   → OutLead{Epoch, LSN}
//	    the driver builds the barrier at r.Next(): a delta with the flag
//	    epoch-start and the merged pending offsets (version 0), if any
//	InAppend{Chunk}               → OutWrite, OutSync → InDurable{ID, LSN}
//	                              → OutCommit{LSN, Offset}, OutReady
//	InAppend{Chunk} …             → OutWrite … → InDurable → OutCommit
//
// Publishing. The driver asks Leader.Accept whether to take, hold or refuse a batch. It
// builds each chunk at r.Next() and steps InAppend. It confirms a batch when OutCommit
// reaches the batch's last chunk, and a duplicate when the original is Confirmable. On
// OutDeposed it fails all unconfirmed batches.
//
// Metadata. InFence, InAssign, InConfig and InRegistered come from the metadata.
// OutReport, OutRefuse and OutPropose go there. Followers need InConfig too.
//
// Disk. The driver performs OutWrite, OutSkipCompacted, OutTruncate, OutReset and OutLogStart in
// order. Only InDurable says that a write has finished. The driver answers OutTruncate
// and OutReset once they are durable, and the replica accepts no chunk until then. After
// any error the driver steps InFailed, recovers the log and creates a Replica with a new
// run id (A5). The journal, retention and compaction may rely only on Persistable. The
// driver steps InClosed when it closes or removes the replica.
//
// Links. After OutConnect the driver steps InConnected if the link is up, and again whenever it comes
// back. It steps InDisconnected when the link breaks. OutRead asks for chunks that a follower lacks. The
// driver steps InRead for each, with the segment boundaries of any compacted range before it, and then
// InReadEnd.
//
// Pending offsets (F5). Package tracking versions, merges and drops them, and the
// protocol decides when they are sent. InStored announces new ones to the leader. The
// driver attaches those above version Message.ID to a MsgPending, and keeps received ones
// on OutHold. It adds all of them to a Report. On OutLead it merges them with the
// Inheritance into the barrier.
//
// A bug in the driver, such as a chunk that does not continue the log, causes a panic. A
// fatal fault of a peer or a disk causes OutStopped and leaves the log untouched.
package protocol
