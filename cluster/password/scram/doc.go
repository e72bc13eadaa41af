// Package scram is the server's side of SCRAM (RFC 5802), with SHA-256 and SHA-512.
//
// Keys are what a server stores for one user and mechanism. Credentials are all that the catalog stores for a user: a
// password's hash, keys, or both. An Exchange is one login. Read them in that order.
//
// The package takes its randomness from the caller, and limits no guesses: logins.Guard does. Like Kafka's brokers, it
// takes a password as its bytes without SASLprep, and has no channel binding.
package scram
