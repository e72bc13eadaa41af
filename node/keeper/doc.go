// Package keeper keeps the files of deleted streams for a while.
//
// The catalog lists those streams (catalog.Deleted), and package hosting closes and removes
// their replicas. A Keeper decides when they go:
//
//   - Time. Every node counts the time down by its monotonic clock, and the metadata's leader
//     records the result. No wall clock is read, so a wrong one can't expire a stream.
//   - Space. A node with a short disk removes its own copies, oldest first, and tells the
//     metadata afterwards. That works on a full disk and without a majority.
//
// A node that acts without the metadata may not know of an undelete. So an undelete first
// has a majority of the replicas hold their copies. A node releases a hold only after its
// view has caught up with the outcome.
package keeper
