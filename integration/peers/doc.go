// Package peers measures Millrace beside RabbitMQ, Kafka and NATS JetStream.
//
// `make bench-peers` runs TestPeers, which starts all brokers on loopback and prints the tables of
// docs/performance.md. Read rows_test.go first: it lists the loads and the goals. Each round is a
// subtest, so a failure ends only that round's row. A missed goal is reported. It is a
// failure only with ROWS=release, which compares Millrace with its last release.
//
// `make bench OF=kafka` runs it with the rows of kafkaport_rows_test.go, which measure the Kafka port.
// `make bench OF=rebalance` runs TestRebalance, which measures a large Kafka group on Millrace and on Kafka.
// OF=join and OF=crowd run TestJoin and TestCrowd, which do so for one more member and for thousands at once.
//
// The package is a module of its own, which keeps their clients out of the product's dependencies.
// It needs Linux.
package peers
