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
//   - If a saved offset may be newer than a saved stream, the restore warns about that consumer.
//   - A restore overwrites no definition. It only adds what is missing, also limits and groups patterns of existing users.
//   - A super stream never gets a list of partitions that it has not had.
package plan
