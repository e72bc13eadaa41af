// Package tokens checks OAuth 2 access tokens, and says what their scopes allow.
//
// A token is a JSON Web Token that an issuer has signed with a private key. The node needs the
// issuer only to fetch the public keys. Scopes are written as for RabbitMQ.
//
// The package knows neither ports nor the cluster's users; package logins joins the two kinds of
// login. Library go-jose parses tokens and keys, and checks signatures.
//
// Read first: Verifier.Verify, and then scopes.go.
//
// Invariants:
//   - Only an asymmetric algorithm of Config.Algorithms proves a token, with a key from the
//     configured source. A key or an address in the token's own header is ignored.
//   - No error has a token or its signature in it.
//   - Clients can't make the node ask the issuer more often than once per reloadPause.
//   - A load that fails leaves the previous keys in use.
package tokens
