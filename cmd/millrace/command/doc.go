// Package command answers: which arguments, flags and examples do all commands share?
package command
