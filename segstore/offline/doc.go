// Package offline reads and verifies a stream's files without opening the store.
//
// It reads files without opening a store, so it works while the node is stopped. It changes
// nothing.
//
// Read first: Inspect, VerifySegment.
package offline
