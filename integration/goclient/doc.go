// Package goclient has the tests that need RabbitMQ's official Go clients, or RabbitMQ itself. It is
// a separate module, so that Millrace does not inherit the clients' dependencies.
//
// Most tests run the unmodified stream client or AMQP client against Millrace. Others start a real
// RabbitMQ (rabbit_linux_test.go), and compare with it, mirror it or import its files. Package
// differential runs random programs on both brokers. Package torture breaks a cluster at random, and
// checks its history. integration/clients tests the clients for other languages.
package goclient
