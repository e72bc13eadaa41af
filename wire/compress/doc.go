// Package compress packs and unpacks the messages of a sub-batch.
//
// Clients and the console use it. The broker stores and delivers sub-batches unopened.
package compress
