// Package terminal handles a command's input and output, its errors and its exit code.
//
// Terminal holds a command's standard streams. Prompts and progress go to standard error, so
// standard output carries only results. A Watchdog reports long waits and ends a stuck command.
// problem.go has the errors, and escape.go makes text from clients safe to show.
package terminal
