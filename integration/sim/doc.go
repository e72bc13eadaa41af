// Package sim tests that real replicas keep their promises under randomly drawn faults.
//
// A World is a cluster on one goroutine. Its nodes run the real replication and segstore on
// vfstest.Mem. A simulated network joins them, and model clients and operators use them. Every
// event waits in one queue, ordered by virtual time, and every choice comes from the seed.
// So the same seed gives the same trace, byte for byte.
//
//	clients ──▶ node: iterations of replicas, one event each ──▶ network ──▶ nodes
//	                │                                           │
//	             vfstest.Mem, whose syncs end later              lost, late, twice
//	                │
//	             power loss: any state that the disk may keep
//
// After each step of a replica, the checker compares it with the ghost. The ghost is a
// perfect observer: it knows the committed chunks, the promises and the confirms. Violations
// carry the names in integration/INVARIANTS.md. coverage.go counts the situations in which
// an invariant could break, and a thousand seeds must reach each. Package
// integration/defects breaks the rules on purpose to see whether the checks notice.
//
// A run has two phases. In the first, faults happen at rates that the seed decides
// (options.go). In the second, all faults end. Within a bound, each stream must then have a
// leader, each client an answer, and all replicas the same log (L1, L2). Bit rot stays
// repairable: it hits only one node, and never the only copy of a chunk.
//
// Some seeds test retention by age with jumping clocks (ages.go). The nodes use the real
// Timekeeper, and the World checks them against the true time. starts_test.go scripts
// every order of starts with one wrong clock.
//
// Some seeds have racks, and machines that never return (copies.go). After the calm, each stream
// must have its wanted replicas, spread over the racks as far as the nodes allow.
//
// Some seeds have an operator who changes limits and policies, and trims (limits.go). It accepts
// what the leader's dry run names, and nothing else may go (previews.go). In all seeds, a replica
// may go only if a majority of the rest has its committed chunks (removals.go).
//
// Some seeds have gaps in the offsets, and nodes that lose a MANIFEST (copier.go).
//
// Some seeds have Kafka's clients (kafka.go): groups that commit offsets with metadata, and
// idempotent producers. Both also turn to deposed leaders. The checker derives the allowed answers
// from their own requests and from where their records are, so it does not depend on package tracking.
//
// The seeds from 10,000,000 on have compact topics, and a cleaner on each replica (tables.go). A range of
// seeds takes one of them for every ten of its own.
//
// Each node applies encoded commands or a snapshot to the real catalog, and the hashes must
// agree. The decisions of the coordinator and of package hosting are the product's own too.
// The simulator replaces only their waiting and delivery (coordinator.go, host.go,
// metadata.go, operators.go). Metadata leaders change with commands in flight, commands
// arrive twice, two coordinators may overlap, and failure detection is late or wrong.
//
// The simulator leaves out the encoding of frames, the client protocol, memberlist and raft
// itself. raft.go models what raft guarantees and how it can fail its callers. Read World,
// then node, then checker.
package sim
