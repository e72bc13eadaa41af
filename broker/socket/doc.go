// Package socket answers: how do bytes get to and from a client cheaply?
//
// Conn is a plain or a TLS connection. Reader cuts its input into frames. Writer gathers output
// into few system calls, and sends large chunks straight from their files. The package does not
// know what a frame means.
//
// Invariants:
//   - An idle connection holds no large buffer.
//   - Reading or writing a frame allocates nothing.
//   - Buffered bytes are charged to the connection's budget.Account.
package socket
