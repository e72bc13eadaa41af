// Package disks decides when the disk alarm is on, and how well a node's disk works.
//
// An AlarmRule gives the Limits on a disk's free space, and Limits.Next raises and ends the alarm
// (alarm.go). replication/disk_space.go measures the space, and node/disk_alarm.go stops the publishers.
//
// A Judge turns the times of one node's writes and syncs into a State, and gossip carries that
// to the other nodes. Withdraws says when a node with a stalled disk acts as if it were dead, and
// Heir says when the metadata moves to a better disk. Package catalog moves the leaders of streams
// off a full disk. The rules are G1 to G5 in replication/PROTOCOL.md.
//
// The package measures nothing and moves nothing. A wrong State costs time, never data.
package disks
