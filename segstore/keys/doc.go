// Package keys finds the messages that a round of the cleaner removes from a compact topic's log.
//
// A Marker reads the round's chunks, and marks each message that a later one with the same key replaces. A Sieve then
// makes the thinned content of each chunk. The package reads no file and decides no round: see segstore and plan.
//
// Messages are known by their number among the round's messages, and not by their offset. An old topic has far more
// offsets than messages, so a bitmap of offsets would grow without bound.
package keys
