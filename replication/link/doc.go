// Package link carries messages between nodes.
//
// A link between two nodes is a bundle of a few connections. Streams are hashed over all
// but the last, which carries only requests, so that no request waits behind chunks. Each
// protocol message is one frame. A chunk follows as its payload and is queued without
// copying.
//
//	replica ─Send─▶ queue of the stream ─▶ writer ═══ conn ═══▶ reader ─Admit─▶ Deliver
//	                    ▲   one for each stream,                  │
//	                    └── credit ◀──────────────────────────────┘ taken
//
// All connections between nodes, including raft's, use one port. Its Mux authenticates
// the peer by mutual TLS or a cluster secret before anything else is read.
//
// The link does not interpret messages, chunks or requests. It asks its Handler whether
// a sender may lead a stream.
//
// Read Frame first, then Mux, Links and conn. "Link bytes" in ../PROTOCOL.md gives the
// encoding.
//
// Invariants:
//   - A stream's frames to a node arrive in the order sent, or else StreamDown or Down
//     reports the loss.
//   - Up comes before a bundle's first Deliver, and Down after its last.
//   - Send and Ask never block. A stream whose queue overflows loses its frames, and
//     resumes after StreamUp.
//   - Memory for a large frame grows with the bytes received, not with its announced length.
//   - An idle stream sends nothing and uses no memory here.
package link
