// Package browse reads a page of messages for a person who looks through a stream.
//
// It reads committed chunks from a local replica, unpacks sub-batches and decodes AMQP 1.0.
// It bounds the work and the size of each page. It checks no permission and stores no offset.
package browse
