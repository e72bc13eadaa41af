// Package bench measures how fast a broker of the stream protocol is.
//
// It publishes (Produce), reads (Consume), does both at a fixed rate (EndToEnd), and stores offsets
// during publishing (Tracking). It uses package client, so it works with any broker. Latency counts
// from when a message was due, not from when it was sent, so a stalled broker can't hide its stall.
// Disk measures append and fdatasync, the minimum cost of a durable confirm.
package bench
