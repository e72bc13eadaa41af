// Package web answers: who may keep the HTTP ports busy, and for how long?
//
// All HTTP ports of a node share one Guard. It bounds the number of connections and the time
// that a client may keep the node waiting. It charges unread answers to the node's memory
// budget. It doesn't limit the time to produce an answer, because a profile, a verification
// or a forwarded call may take long.
//
// A new connection is always accepted, so health checks get through. At the limit, the Guard
// closes the connection that has kept the node waiting longest.
package web
