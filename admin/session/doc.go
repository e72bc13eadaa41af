// Package session remembers who is signed in to the console.
//
// A session has two secrets, and a request needs both. One travels in a cookie that scripts
// can't read. The page sends the other in a header, which other sites can't do. The second
// secret also matters because browsers send a cookie to every port of a host.
//
// Sessions live in the memory of one node. The package checks neither passwords nor rights.
package session
