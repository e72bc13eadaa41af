// Package wait lets a goroutine wait without outliving its connection or context.
//
// Waiter ends a wait when the broker stops or the socket closes, and Sleep when a context ends.
// WithIdleTimeout ends a context when a transfer stalls.
// Broadcast wakes many goroutines, and Signal wakes one. The package does not know what they wait for.
// Mutex and RWMutex are the locks to hold during such a wait.
package wait
