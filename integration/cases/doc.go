// Package cases holds the tests that start real nodes, in one folder for each subject.
//
// They have the build tag "cases", and `make cases` runs them all. The folders run one after the
// other, each with several tests at a time. A test that does not call t.Parallel therefore
// runs alone. A test that needs root, for example to mount a disk, skips without it.
package cases
