// Package terminal answers: how does a command ask questions and show progress?
package terminal
