// Package definitions reads, compares and applies RabbitMQ's definitions files.
//
// Parse reads a file. NewPlan decides what happens to each entry and changes nothing.
// Plan.Apply carries the plan out. Export writes the catalog in the same format. The
// package serves no HTTP; package management does that.
//
// NewPlan tries every command on a copy of the catalog. So it needs no rules of its own
// for names and limits, and a dry run meets the same refusals as a real one.
//
// Invariants:
//
//   - Every entry of the file appears in the Report, with a reason if it is left out.
//   - An entry that is left out stops only the entries that depend on it.
//   - Imports are idempotent: a second import of the same file changes nothing.
//   - An import lowers no limit of an existing stream unless Options.ShortenRetention is set.
//   - No Report holds a password or a hash.
package definitions
