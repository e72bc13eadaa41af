// Package messages has the commands that move messages: publish, consume and bench.
//
// These commands use the stream protocol instead of the HTTP API, so they also work with other
// brokers. publish and consume reconnect after a failure. Package bench does the measuring.
package messages
