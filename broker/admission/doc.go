// Package admission answers: may one more connection come in?
//
// Control counts the connections of the node and of each address. A connection also holds a
// login slot until its Open succeeds. While all slots are taken, the node accepts nothing, and
// new clients wait in the kernel's queue. A client that proceeds with its login never loses its
// slot. A client that stays silent, or whose login has failed, loses it to the next one.
//
// The package knows nothing of sockets: the caller passes a function that closes the connection.
package admission
