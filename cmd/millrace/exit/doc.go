// Package exit answers: how does a command fail, and with which exit code?
package exit
