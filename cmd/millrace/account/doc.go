// Package account adds up the bytes of a stream's files, kind by kind.
//
// Of recognises two formats: Millrace's (segstore/FORMAT.md) and that of osiris, RabbitMQ's stream
// storage. So one benchmark can show the disk cost of stored offsets on either broker. It only
// reads headers, and is safe on a running broker. A half-written chunk counts as other bytes.
package account
