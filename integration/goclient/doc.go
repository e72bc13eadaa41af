// Package goclient tests Millrace with the unmodified official Go client. It is a
// separate module, so that Millrace does not inherit the client's dependencies.
// integration/clients tests the clients for other languages.
//
// Most tests use one node. TestReliable_kills uses three, and checks that the
// client's reliable producers and consumers recover by themselves.
package goclient
