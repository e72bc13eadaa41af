// Package admin serves the main HTTP port to operators.
//
// A file's name begins with its subject. In reading order:
//
//   - server: takes a request through the check of rights, and on to the node that must answer.
//   - logins: signing in, and the console's sessions.
//   - guards: dry runs, and the findings that a change reports before it acts.
//   - streams, superstreams, exchanges: what applications publish to.
//   - retention, policies, compaction: the limits of streams, and the start of a topic's compaction.
//   - tracking, lag, groups: stored offsets, how far consumers are behind, and single active consumers.
//   - kafka: what the Kafka port borrows, to add partitions and to delete offsets.
//   - connections, publishers: the connected clients, and the memory for publisher names.
//   - users, quotas, auditlog: who may do what and how much, and who has changed what.
//   - cluster, replicas: the members, and where the streams are.
//   - health: what /readyz and `millrace status` say.
//   - metrics: what Prometheus scrapes.
//   - inspect, bugreport: a stream's files, also those of a stopped node, and the parts of a bug report.
//
// Other packages add their routes to the same logins and rights: console and management below it,
// and backup, bucket and mirror beside it.
//
// The file of an API's subject has its JSON structs, routes and handlers. The handlers call the cluster,
// the broker and the replicas directly.
//
// The JSON structs are a public contract. openapi.yaml describes them, the command line
// prints them with -o json, and the golden files in testdata pin them.
//
// A handler reports what a caller may not expect as a Finding. A route refuses
// dry runs unless it declares a preview.
//
// To add a call, write its route and handler in the subject's file, describe it in
// openapi.yaml, and state who may call it in server_rights_test.go.
//
// Read first: Server, Handler and Request, Peers.
package admin
