// Package usertext answers: what does a person's text mean?
//
// Read and ReadPEM open files however an editor, a shell or another system has
// saved them. Duration, Size, Whole and List read the values that settings and
// flags have in common, so that a spelling means the same wherever it stands.
//
// Text that could mean two things is refused, never guessed at: a file in an old
// code page, for example, of which there are dozens.
package usertext
