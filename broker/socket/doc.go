// Package socket moves bytes to and from a client cheaply, and wakes its connection after a commit.
//
// Conn is a plain or a TLS connection. Reader splits its input into frames. Writer gathers output
// into few system calls, and sends large chunks straight from their files. Spool takes what a
// slow client has not read yet. The package does not know what a frame means.
//
// Invariants:
//   - An idle connection holds no large buffer.
//   - Reading or writing a frame allocates nothing.
//   - Buffered bytes are charged to the connection's admission.Account.
//   - The memory for a large frame is reserved before the frame is read.
//   - A blocked write holds no reserved memory that others need, as long as the Spool has room.
package socket
