// Package command answers: which arguments, flags and examples do all commands share?
//
// It holds helpers for building cobra commands, and the parsers for ages and times.
package command
