// Package amqp encodes and decodes the AMQP 1.0 messages that clients put into streams.
//
// The public clients encode messages in AMQP 1.0. Only tools that show or compose messages use this
// package. Start with Decode.
//
// A message is a series of sections. Each is a descriptor from 0x70 to 0x78 and one value:
//
//	00 53 75 | a0 length u8 | bytes      a data section of up to 255 bytes
//	00 53 75 | b0 length u32 | bytes     a longer one
//
// Any publisher chooses these bytes, and a node may decode them for an operator. Decode therefore
// bounds the depth and the number of values.
package amqp
