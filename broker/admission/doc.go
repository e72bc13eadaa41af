// Package admission holds the limits on clients: who may connect, and how much of a node a
// connection may hold.
//
//	Control     connections on the stream port, by node and address    connections.go
//	HTTPGuard   connections on the HTTP ports, and their time limits   http.go
//	Quotas      connections, channels and streams of users and hosts   quota.go
//	Budget      memory that the node holds while it waits for clients  budget.go
//	Reservation memory for a large frame, delivery or list             pool.go
//	LogLimiter  log lines about each client's failures                 log_limiter.go
//
// Package logins limits wrong passwords. Neither package knows the stream protocol.
package admission
