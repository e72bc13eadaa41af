// Package routing picks the partition of a super stream for a routing key.
//
// Clients decide that, not the broker. The public clients either hash the key or look it up among
// the binding keys. Kafka's clients use other hashes. Our tools must choose the same partition as they do.
package routing
