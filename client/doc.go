// Package client is a Go client for Millrace and for other brokers of the stream protocol.
//
// It is the client of the command line, the benchmark and the tests. It has two layers:
//
//   - Conn is one connection with its publishers and consumers, with as few copies and
//     locks as the protocol allows. When it breaks, everything on it ends with the reason.
//   - ReliablePublisher and ReliableConsumer reconnect to another broker. They find it through the
//     configured addresses and the cluster's metadata (seeker.go).
//
// Read first: Dial and Config, then Publisher and Consumer, then recovery.go. Raw is the layer
// below, for tests: it sends any bytes, right or wrong, and reads frames.
//
// Each Conn has two goroutines. One reads frames and runs the callbacks. A slow callback delays
// all else on its connection. A callback must not wait for a response there: nothing would read it.
// The other sends heartbeats, credits and responses to the broker's requests. So reading never
// waits for writing, which would deadlock with a broker that is waiting for us to read.
package client
