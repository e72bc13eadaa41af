// Package profile answers: which addresses and login does a command use when nothing names them?
//
// A profile is a named set of values for the flags of package remote. A flag beats the environment,
// which beats the profile. The file holds paths to secrets, never the secrets themselves.
package profile
