// Package quota answers: may a user or a virtual host have one more connection, channel or stream?
//
// The limits are in the catalog. A channel is a publisher or a subscription; the word comes from
// RabbitMQ's name for the limit. Each node counts its own clients in a Table. It counts a newcomer
// first and then asks the other nodes for their counts, so two nodes can't both take the last place.
package quota
