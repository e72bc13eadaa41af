// Package pipeline runs a small application, and judges a cluster by what that has processed.
//
//	publishers ─▶ orders (a super stream) ─▶ a group of workers ─▶ invoices ─▶ sinks
//
// The other checks look at the log, which can be whole while a consumer skips a part of it. Here the
// one rule is that every confirmed order reaches every sink that wants it; check.Pipeline has the details.
//
// Each program is a process that knows only a balancer's address. It is written as the manual
// teaches, with no recovery code that a user would not write. Read the table in programs.go first,
// and then Pipeline, through which `make torture` and this package's tests drive the programs.
package pipeline
