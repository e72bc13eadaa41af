// Package password answers: how is a password stored, and does this one match?
//
// New hashes are argon2id. Salted SHA-2 hashes imported from RabbitMQ are accepted too.
// The package knows nothing about users, and package logins limits the attempts.
package password
