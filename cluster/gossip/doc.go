// Package gossip spreads what nodes say about their addresses, disks and clocks.
//
// It runs hashicorp/memberlist beside the links, behind a guard against malformed messages
// (guard.go). Everything learned here is a hint. A node that gossip calls dead counts as
// gone at once if it has no link either, but gossip never overrules a link and never changes
// membership.
package gossip
