// Package offline reads and verifies a stream's files without opening the store.
//
// It works while the node is stopped, and changes nothing. Overlay lets a store open such files
// without changing them either.
//
// Read first: Inspect, VerifySegment.
package offline
