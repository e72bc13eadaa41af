// Package kafka serves Kafka's clients from the streams and stored offsets that the other ports use.
//
//	            ┌ reader goroutine: logs in, passes records on, and queues a job for each request
//	socket ─────┤
//	            └ writer goroutine: runs the jobs in order, and writes their answers
//
// So several Produce requests share a sync, while answers keep the order that Kafka's protocol demands.
// A file's name begins with its subject. In reading order:
//
//   - calls, errors: what the port serves, and the code of each refusal.
//   - session, request, login: one connection, its bytes and its user.
//   - topics, nodes: which streams a topic's name means, and Kafka's view of the cluster.
//   - configs, records, acls: what tools change. topics_alter_guard decides who may.
//   - partitions: how a topic grows, and the sizes of its partitions.
//   - memory: the buffers, and how the parts count against the node's budget.
//   - leaders: how a request asks the streams' leaders.
//   - produce, producers: how records come in.
//   - fetch: how they go out.
//   - offsets: a partition's ends, and a group's stored offsets.
//   - groups: joins, heartbeats, and what tools see of the members. groups_consumer has the consumer protocol. In a led
//     group, a client assigns the partitions.
//   - switch: which clients are disconnected after a planned switch to a standby cluster.
//   - notices: what the port tells operators.
//
// Not here: the bytes of records (wire/kafka, internal/packed), and anything that must outlive a connection. The catalog
// keeps the groups and assigns the partitions of those that no client leads, and the metadata's leader keeps their timeouts.
//
// Invariants:
//   - Every node serves every call, for every stream.
//   - Each request heeds the permissions that the catalog and the user's token have at that moment.
//   - A record batch is checked completely, and converted unless it is packed, before any of it is passed on.
//   - No batch of an idempotent producer is stored before its predecessor.
//   - An offset commit is answered only when a majority has synced it or a later one, unless kafka.commits is paced.
//   - An offset commit for a partition with a group is stored only from the member that holds the partition, or in a led
//     group from a member of the present generation.
//   - The end in ListOffsets, "out of range" and "no offset" come from a leader that its quorum has just confirmed.
package kafka
