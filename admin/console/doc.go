// Package console serves what the web console needs beyond the HTTP API.
//
// The browser's code (package assets) reads most facts from /api/v1 and makes its changes there. This
// package adds calls under /console: a compact list of all streams, the history of rates and lag,
// events, and the reading and publishing of messages. They pass through the logins, rights and limits of
// package admin. They are no public contract, because that code ships in the same binary.
//
// Each node records its own stats in memory. The node that serves the console collects them
// on request, so a console that nobody watches causes no traffic between nodes.
//
// Read first: Console (console.go).
package console
