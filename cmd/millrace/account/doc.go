// Package account answers: what do a stream's files consist of, kind by kind?
//
// Of recognises two formats: Millrace's (segstore/FORMAT.md) and that of osiris, RabbitMQ's stream
// storage. So one benchmark can show the disk cost of stored offsets on either broker. It only
// reads headers, and is safe on a running broker. A half-written chunk counts as other bytes.
package account
