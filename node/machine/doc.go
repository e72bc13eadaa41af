// Package machine answers: how much does the system let this process have?
//
// Memory is what the process may use before the system ends it, and Files how many
// files and sockets it may have open. Both only look; what follows from them is the
// node's business.
package machine
