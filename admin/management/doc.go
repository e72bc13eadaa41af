// Package management serves RabbitMQ's management API, so that RabbitMQ's tools work with a cluster.
//
// It has the calls for streams, exchanges, users and policies. A stream appears
// as a queue, and a super stream as a direct exchange with one binding for each partition.
// Package declare has the rules for declaring them, which the AMQP port shares.
// Logins, tags and requests to other nodes come from package admin.
//
// Read routes.go first. Each group of calls has its own file. lists.go does the paging,
// sorting and choice of columns for all of them.
//
// The only state is in rates.go. The rest of an answer is collected when it is requested. A message
// count that can't be collected is left out or fails the call, because an autoscaler would act on a zero.
// Clients of a node that does not answer are not counted.
package management
