// Package backups tests backup, restore, export and import with real nodes and commands.
package backups
