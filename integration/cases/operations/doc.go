// Package operations tests what an operator does: commands, settings, health, logs and installation.
package operations
