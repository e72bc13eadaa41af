// Package logins finds out who a client is, by its password, SCRAM proof, token or certificate.
//
// A Guard decides whether a client may log in now. All ports share one. It limits wrong passwords,
// and the cost of checking passwords. A login gives an Identity, which says what the user may do.
//
// The package knows neither sockets nor how passwords are hashed. Read first: login.go, Identity
// and Guard.Password.
//
// # What is limited
//
// A Guard counts distinct wrong passwords for each pair of user and address. A client that keeps
// repeating one old password has made one guess. Beyond the limit, only that pair is refused, until
// its minute is over. A password that succeeded from that address in the last ten minutes is still
// accepted. A guess is counted before the check and refunded if it was right, so parallel guesses
// can't exceed the limit. SCRAM's client key counts as a password, but a wrong one differs at each
// attempt, so there every retry is a new guess.
//
// An address that guesses for many users is only slowed, because refusing it would lock out other
// clients behind the same proxy. Its passwords are checked one at a time, with pauses. Addresses
// are served round-robin, so a busy address delays another by at most one check.
//
// # What is remembered
//
// A check deliberately costs tens of milliseconds of CPU. Neither a thousand reconnecting clients
// nor one that repeats a wrong password may stall the node. So results are cached for ten minutes,
// and simultaneous logins with the same password share one check.
//
// The cache holds no passwords and is never written to disk. Its keys are an HMAC-SHA-256 of user,
// stored hash and password, under a random key of this process. So changing a password invalidates
// the cached results at once, and a client that was refused may try again.
package logins
