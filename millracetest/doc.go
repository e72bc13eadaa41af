// Package millracetest runs real Millrace nodes inside a Go test.
//
// Start gives one node and StartCluster three. They need no container and no binary, and work with
// any client of the stream protocol or AMQP 0-9-1. The option WithKafka adds Kafka's clients. Each node
// listens on free ports of the loopback interface, keeps its data in a temporary folder, and lets
// guest in with the password guest. Tests may run in parallel.
//
// The nodes share the test's process. They set its memory limit as a server does, unless GOMEMLIMIT
// is set. They use real sockets, so they can't run under testing/synctest.
package millracetest
