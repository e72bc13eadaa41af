// Package wait lets a connection wait without outliving its client.
//
// Waiter ends a wait when the broker stops or the socket closes. Broadcast wakes many
// goroutines, and Signal wakes one. The package does not know what they wait for.
package wait
