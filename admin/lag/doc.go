// Package lag measures how far the stored offsets of many streams are behind, cheaply enough
// to do it for every scrape.
//
// The lag in messages comes from memory. The lag in time needs the timestamp of the first
// unread message, which is on disk. A Meter avoids most of those reads:
//
//   - A consumer that has read everything needs none.
//   - A committed chunk never changes, so its timestamp is kept while a consumer stays in it.
//   - Consumers that wait in the same chunk share a read.
//   - One round reads at most readsMax timestamps. The other consumers keep their previous
//     lag in time, and go first in the next round.
package lag
