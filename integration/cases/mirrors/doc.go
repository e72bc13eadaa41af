// Package mirrors tests mirrors of a scripted RabbitMQ and of Millrace with real nodes.
package mirrors
