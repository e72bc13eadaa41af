// Package security tests real nodes against password guesses, hostile peers and clients that hold
// memory. It also tests TLS, key rotation and file permissions.
package security
