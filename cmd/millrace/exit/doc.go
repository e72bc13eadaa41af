// Package exit answers: how does a command fail, and with which exit code?
//
// A command returns a Problem, and Report prints it as "error", "why" and "try" lines.
package exit
