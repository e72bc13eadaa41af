// Package terminal answers: how does a command ask questions and show progress?
//
// Terminal holds a command's standard streams. Prompts and progress go to standard error, so
// standard output carries only results. A Watchdog reports long waits and ends a stuck command.
package terminal
