// Package amqp091 encodes and decodes the frames of AMQP 0-9-1, in RabbitMQ's dialect.
//
// It knows the bytes and nothing of their meaning: package broker/amqp has the sessions, and
// wire/amqp has the encoding of messages inside a stream. Start with Frame, Method and Table.
//
// After the protocol header, both sides send frames:
//
//	type u8 │ channel u16 │ size u32 │ payload │ ce
//
// A message is a method frame, a header frame with its size and Properties, and body frames.
//
// Invariants:
//   - A decoder never allocates by a length that the peer names.
//   - Decoded byte slices, tables and values alias the input. Strings are copies.
//   - A decoded Table is valid at every depth, so its readers need no checks.
package amqp091
