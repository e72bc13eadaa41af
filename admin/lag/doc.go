// Package lag measures how far consumers are behind on the streams that a node leads.
//
// The metrics, the console, status and the HTTP API only format its results. It does not talk to other
// nodes: the caller collects what they know into a [Stream]. A [Meter] measures many streams in rounds,
// and returns a [Report]. [Stream.Measure] runs the same code for one stream on demand.
//
//	position        first                          next
//	   ├── expired ───┼──────────── lag ────────────┤
//
// The lag in messages comes from memory. The lag in time needs the timestamp of the first
// unread message, which is on disk. A Meter avoids most of those reads:
//
//   - A consumer that has read everything needs none.
//   - A committed chunk never changes, so its timestamp is kept while a consumer stays in it.
//   - Consumers that wait in the same chunk share a read.
//   - A round's reads are bounded. The other consumers keep their previous lag in time, and go first
//     in the next round.
//
// In a stream with offset gaps, the lag in messages needs a read too. The same rules apply to it.
package lag
