// Package hosting makes the replicas on this node follow the catalog.
//
// Every event only queues its stream. The Host then compares what should run with what does:
//
//	placed here, has files       → open them
//	placed here, never was       → create the replica, or join under the catalog's registration
//	placed here, files are lost  → ask the metadata for a new registration (rule D1)
//	placed here, runs            → pass on the newest configuration
//	left behind by a recovery    → move the files to quarantine
//	deleted, but still kept      → close the replica and leave the files
//	placed elsewhere, or purged  → remove the files
//
// planner.Roster decides what should run, and Local carries out one step. The simulator
// uses both. Host adds the goroutines, locks and timers. Fencer carries the coordinator's
// requests to replicas. Rules such as D1 are in replication/PROTOCOL.md.
//
// A Keeper keeps the files of deleted streams for a while, and a Repairer replaces corrupt segments with
// those of other replicas.
//
// Read first: Host, then Local.
package hosting
