// Package compress answers: how are the messages of a sub-batch packed and unpacked?
//
// Clients and the console use it. The broker stores and delivers sub-batches unopened.
package compress
