// Package cursor reads a stream one message at a time, through a consumer's filter.
//
// AMQP consumers read this way, and so do stream subscriptions with a filter expression. All other
// subscriptions get whole chunks, and use only Filter. The package knows no frame of either protocol.
//
// Read first: Cursor, Turn, Keeper.
//
// Invariants:
//   - After its first turn, only the connection's writer goroutine uses a Cursor and its reader.
//   - Skipped messages count as work, so a turn ends even if nothing matches.
//   - A Cursor never waits for memory while it holds any.
package cursor
