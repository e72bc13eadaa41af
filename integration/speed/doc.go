// Package speed finds changes that make publishing, reading or replication slower.
//
// TestGuard (make bench OF=guard) sends the same bytes to Millrace and to a minimal reference
// broker, which only receives, copies, computes checksums, appends and syncs. It fails if a ratio
// of their CPU or elapsed times shows 25 % less speed than baselines.json. All processes share one
// core and keep their files in /dev/shm, so the ratios do not depend on the disk. One more metric
// comes from the disk, and shows only a large growth of the time for syncs.
//
// Two metrics need no baseline. A publisher awaits the confirm of each small frame. The syncs per
// confirm, which strace counts, then show an added sync. The elapsed time per CPU time shows an
// added wait. Two more counts have fixed limits: the syncs per confirm on 200 streams, and the syncs
// per create.
//
// A metric over its limit gets four to eight attempts, and fails only if every one is over it.
// Baselines are medians, so a loss a few points above 25 % can pass. The guard sees no contention
// between cores, no latency tails and not the cost of a lone message. After an intended change of
// speed, or for another kind of processor, run make bench OF=guard RECORD=1 on a quiet machine, and
// commit the baselines.
//
// The exported functions also serve integration/peers, which compares Millrace with other brokers.
// Both need Linux.
package speed
