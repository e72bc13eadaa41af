// Package password hashes and checks passwords.
//
// New hashes are argon2id. Salted SHA-2 and PBKDF2 hashes imported from RabbitMQ are accepted too.
// A stored hash may hold SCRAM keys, beside it or in its place; scram.Credentials describes that.
// The package knows nothing about users, and logins.Guard limits the attempts.
package password
