// Package exit defines how a command fails, and with which exit code.
//
// A command returns a Problem, and Report prints it as "error", "why" and "try" lines.
package exit
