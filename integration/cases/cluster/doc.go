// Package cluster tests replication between real nodes: failovers, partitions, placement, refills,
// discovery, and stops.
package cluster
