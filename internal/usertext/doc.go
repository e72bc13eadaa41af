// Package usertext parses the files and values that people write.
//
// Read accepts UTF-8, and UTF-16 with a byte-order mark, with any line endings. ReadPEM also accepts
// DER. NewReader converts input of any length. Duration, Size, Whole and List parse the values of both
// settings and flags, so a value means the same everywhere.
//
// The package rejects ambiguous input, such as a file in a legacy code page, instead of guessing.
package usertext
