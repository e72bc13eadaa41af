// Package admin serves the main HTTP port to operators.
//
// It has five jobs:
//   - The server takes a request through login and rights, and on to the node that must answer
//     (server.go, request.go, logins.go, session.go, rights.go, peers.go).
//   - The API under /api/v1 shows and changes streams, users and the cluster.
//   - The metrics serve Prometheus (metrics.go, metrics_streams.go).
//   - Health decides what /readyz and `millrace status` say (health.go, problems.go).
//   - Inspection reads a stream's files, also those of a stopped node (inspect.go).
//
// Other packages add their routes to the same logins and rights: console and management below it,
// and backup, bucket and mirror beside it.
//
// A topic of the API has a file of its name, such as streams.go or users.go, with its JSON structs,
// routes and handlers. A large topic has more files, such as deleted.go and deleted_change.go. The
// handlers call the cluster, the broker and the replicas directly.
//
// The JSON structs are a public contract. openapi.yaml describes them, the command line
// prints them with -o json, and the golden files in testdata pin them.
//
// A handler reports what a caller may not expect as a Finding (findings.go, guards.go). A route refuses
// dry runs unless it declares a preview (dryrun.go).
//
// To add a call, write its route and handler in the topic's file, describe it in
// openapi.yaml, and state who may call it in rights_test.go.
//
// Read first: Server (server.go), Handler and Request (request.go), Peers (peers.go).
package admin
