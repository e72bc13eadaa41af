// Package presence tells which other nodes are up.
//
// A node counts as gone once its link has been down for a grace period. That is only a
// hint. A wrong answer costs time but never data, and it changes nobody's membership.
package presence
