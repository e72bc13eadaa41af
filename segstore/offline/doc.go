// Package offline answers: what do a stream's files hold, and are they intact?
//
// It reads files without opening a store, so it works while the node is stopped. It changes
// nothing.
//
// Read first: Inspect, VerifySegment.
package offline
