// Package web answers: who may keep the HTTP ports busy, and for how long?
//
// A Guard is shared by all HTTP ports of a node. It bounds their connections, the time
// that a client may keep the node waiting, and by the node's budget the answers that
// clients do not read. Answers themselves may take as long as they take: a profile, a
// check of a whole stream, a call that another node carries out.
//
// A new connection always gets in, so that health checks do. Where there are too many,
// the one goes that has kept the node waiting longest.
package web
