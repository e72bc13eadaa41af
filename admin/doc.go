// Package admin serves the HTTP API and the metrics to operators.
//
// It serves the main HTTP port: /healthz and /readyz, metrics, the API under /api/v1,
// profiles and the console. It never handles clients' messages. Package management
// mounts RabbitMQ's management API on the same logins and rights.
//
// Each topic has one file, such as streams.go or users.go. The file holds the topic's JSON
// structs, its routes and its handlers. The handlers call the cluster, the broker and the
// replicas directly, and read figures at the time of the request.
//
// The JSON structs are a public contract. openapi.yaml describes them, the command line
// prints them with -o json, and the golden files in testdata pin them.
//
// To add a call, write its route and handler in the topic's file, describe it in
// openapi.yaml, and state who may call it in rights_test.go.
//
// Read first: Server (server.go), Handler and Request (request.go), Peers (peers.go).
package admin
