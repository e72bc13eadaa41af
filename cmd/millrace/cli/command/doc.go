// Package command has the arguments, flags and examples that all commands share.
//
// It holds helpers for building cobra commands, and the parsers for ages and times.
package command
