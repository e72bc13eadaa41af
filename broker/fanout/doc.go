// Package fanout answers: how does a commit wake many readers without delaying confirms?
//
// Waking 1,000 connections at once puts 1,000 goroutines ahead of the publisher's. Go also
// rarely polls the network while goroutines are runnable, so the next Publish waits too. A
// Waker therefore wakes the connections of a crowded stream a few at a time, with pauses.
// Commits that arrive while a connection waits share one wake-up, and so one write.
//
// Streams with few readers wake them at once. Readers behind the tail need no wake-up, so
// they are never slowed. The package does not know what a connection does when it wakes.
package fanout
