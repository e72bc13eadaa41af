// Package plan decides what a backup saves, and what a restore brings back.
//
// It only decides: it has no HTTP call, file, clock, goroutine or output. A command gathers the facts, asks this
// package, and then acts and prints. So a dry run and the real run get the same answer, and the tests are tables.
// A function that narrows or merges definitions changes the definitions.File that it gets.
//
//	backup   selection.go ─▶ offsets.go ─▶ cutoff.go ─▶ export.go
//	restore  newest.go ─▶ selection.go ─▶ routing.go ─▶ consumers.go ─▶ retention.go ─▶ space.go ─▶ rights.go ─▶ gap.go
//
// Read Selection first, and then the essay in cutoff.go. Package archive applies a cutoff or a rewind to one file, and
// package restoring decides which objects of a bucket to read.
//
// Invariants:
//   - A saved offset is no newer than any saved stream, or a restore names its consumer.
//   - A restore only adds definitions. An existing user, permission, policy or limit stays as it is.
//   - A super stream never gets a list of partitions that it has not had.
package plan
