// Package whole runs whole nodes and the Go client in virtual time, under a scripted or random operator.
//
// Everything but the network and the clock is real: raft and its store, gossip, replication, the broker
// and the HTTP API. So it tests membership, which integration/sim only models. It knows no power loss,
// because a kill keeps all that a node has written.
//
// A Script is a list of steps (script.go), and Generate draws one from a seed. Run carries it out, and
// checks the rules M1 to M8 of integration/INVARIANTS.md (founding.go, quorum.go, votes.go, messages.go, settle.go, serving.go).
//
// A script that begins with the step sites runs a primary, a standby and their buckets instead, and checks the
// rules R1 to R5. Read sites.go first. GenerateSites draws such a script.
//
// Both kinds of script run one application (workload.go), whose checks add the rules P1 to P4, W2 and W3.
// GenerateKafka draws a cluster's script that adds Kafka's clients (kafka.go), and the rules K1 to K21.
// GenerateTables draws one with a compact topic (tables.go), for the rules T1 to T3.
// Half of the scripts for two sites have those clients too (sites_kafka.go), and add K8.
//
// The scheduler is not seeded, so two runs of one script can differ. A failure prints its script,
// which belongs in testdata once the fault is fixed.
package whole
