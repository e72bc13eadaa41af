// Package applications runs small, correct consumers on RabbitMQ's Java, Go, JavaScript and Python clients, and compares
// what they receive from different brokers. Single answers can agree while a whole program behaves differently, because the
// libraries query and store offsets by themselves.
//
// Read Application, Play and the rules in compare.go, in this order. It starts no broker: TestApplications in
// integration/goclient does. testdata/received.txt has what they receive from RabbitMQ and from earlier releases.
// Growth runs the same programs through a rewind and new partitions, where they must miss nothing.
//
// # Programs
//
// Each client has one program, which runs many applications at once. Its input has a line "NAME KIND TRACKING START
// VALUE STREAM..." for each, and then an empty line. NAME is that of the stream or super stream, and of the consumer
// unless it is unnamed. START is first, last, next, offset or time. STREAM repeats NAME, or lists the partitions. The
// program prints "ready" once all have subscribed, and "NAME OFFSET BODY" for each message. At the end of its input it
// closes the consumers as the library recommends, and exits.
package applications
