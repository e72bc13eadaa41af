// Package vfstest provides file systems for tests and for the simulator.
//
// Mem is in memory, and keeps what would survive a power loss apart from what would not. Its
// Crash gives every state that a crash may leave behind. Faulty wraps any file system, and makes
// chosen operations fail, hang, tear or lie. Both keep the rules of package vfs.
package vfstest
