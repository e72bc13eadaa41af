package client

import "github.com/millrace/millrace/wire/amqp"

// WrapData appends body to dst as an AMQP 1.0 message of one data section. The public clients
// expect messages in that encoding.
func WrapData(dst, body []byte) []byte { return amqp.AppendData(dst, body) }

// UnwrapData returns the body of an AMQP 1.0 message: its data sections, joined if there are
// several, or a text or binary value. ok is false for any other input. The body may share message's
// memory.
func UnwrapData(message []byte) (body []byte, ok bool) { return amqp.Body(message) }
