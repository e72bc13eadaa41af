// Package budget answers: how much of a node's memory may client connections hold?
//
// A connection holds memory while the node waits for its client: incomplete requests and unread
// responses. A Budget bounds the total. When it is exceeded, the Budget closes the connections that
// have held the most for the longest. Prompt clients hold little, briefly, and so are spared.
//
// Patience is the write timeout for a client that stops reading.
//
// The package knows no protocol. Each Account has a callback that closes its connection. Read
// Budget first, then Account.
package budget
