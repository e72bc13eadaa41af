// Package terminal is a command's input and output.
//
// Terminal holds a command's standard streams. Prompts and progress go to standard error, so
// standard output carries only results. A Watchdog reports long waits and ends a stuck command.
package terminal
