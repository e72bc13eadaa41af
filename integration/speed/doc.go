// Package speed answers: has a change made publishing, reading or replication slower?
//
// TestGuard compares Millrace with a minimal reference broker in the same run, and checks the
// ratios against baselines.json. The exported functions also serve integration/peers, which
// compares Millrace with other brokers. Both need Linux.
package speed
