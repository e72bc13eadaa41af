// Package profile keeps the addresses and login that a command uses when nothing names them.
//
// A profile is a named set of values for the flags of package remote. A flag beats the environment,
// which beats the profile. The file holds paths to secrets, never the secrets themselves.
package profile
