// Package compress packs and unpacks the messages of a sub-batch.
//
// Clients, the console and the AMQP port use it. The stream port passes sub-batches on unopened.
package compress
