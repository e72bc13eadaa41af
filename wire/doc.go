// Package wire encodes and decodes the frames of RabbitMQ's stream protocol.
//
// Every command of the public RabbitMQ Stream protocol, in every version and
// both directions, is a Go value here, and this package turns values into
// frames and frames into values. It is not about what a command means: states,
// permissions and answers are the broker's, and a chunk's inside is
// segstore/chunk's. The reference is
// https://github.com/rabbitmq/rabbitmq-server/blob/main/deps/rabbitmq_stream/docs/PROTOCOL.adoc.
//
// Read first: Splitter (bytes to payloads), Command with Append, FromClient and
// FromServer (payloads to values), Publish (the hot path, which copies and
// allocates nothing).
//
//	frame = size u32 | payload              size does not count itself
//	payload = key u16 | version u16 | fields  key bit 15: an answer
//
// Each command lists its fields once, in wire order, in its fields method; the
// same list encodes and decodes.
//
// The table in keys.go lists all commands, who sends them, and how they are answered.
//
// # Where we differ
//
// The reference broker reads arrays until the frame ends and lets lengths that
// do not add up crash the connection. Here decoding is strict, by one policy
// for all commands, and every fault is a *DecodeError:
//
//   - An array has exactly as many elements as its count says, and nothing may
//     follow the last field. Three exceptions, as in the reference: the
//     entries of Publish go to the frame's end, whatever the count says; the
//     properties of Subscribe and ResolveOffsetSpec may be missing; and bytes
//     may follow a ConsumerUpdate response whose offset type has no value.
//   - String lengths are signed, as the written protocol has it: −1 is null,
//     less is an error; the reference takes lengths from 32768 on. Null is
//     accepted for a filter value, the SASL data and (the reference does not)
//     DeclarePublisher's reference; it reads as empty. Null is written for no
//     filter value only.
//   - Offset type 0 is refused in Subscribe and ResolveOffsetSpec while
//     decoding, unknown types everywhere.
//   - A Publish frame is checked as a whole before its first entry is given
//     out; a sub-batch that breaks a size rule, or (the reference lets it pass)
//     sets a reserved bit, is not a malformed frame, but ends the entries that
//     may be stored (Publish.Accepted).
//   - SaslAuthenticate's answer has no challenge, and code 10 is never sent.
//   - The limits of frames: 8 KiB before Open, at most 16 MiB after it, where
//     "no limit" was negotiated too.
//
// Empty messages and empty arrays are legal, as in the reference. Names are
// byte strings here; the broker decides which names are valid.
//
// # Invariants
//
//   - Decoding allocates at most twice the frame and 4 KiB: counts are checked
//     against the bytes that are left before anything is allocated, and arrays
//     of strings stay in their wire form (List, Strings, Properties).
//   - Values own their memory, except for Publish and Deliver, which refer to the
//     frame.
//   - Encoding what was decoded gives the same bytes, except for the exceptions
//     above.
package wire
