// Package catalog holds the streams, replicas, exchanges and users of a cluster, and the commands
// that change them.
//
// It is the state machine behind the metadata raft. A Command is a value with
// a versioned JSON form and a request id; State.Apply turns one State into the
// next. A State is immutable: once made it is read by any number of goroutines
// without a lock, and a change shares all that it does not touch (state_tree.go).
//
// The package says whether a change is allowed, and Router finds the streams
// to which an exchange routes a message. Package planner decides which changes of replicas and
// leaders to propose.
//
// A file's name begins with its subject. In reading order:
//
//   - state, command, errors, names: the state machine. Read State, Stream and Command first.
//   - streams, arguments, retention, policies: streams and their settings.
//   - superstreams, exchanges: routing.
//   - nodes, replicas, leaders: the members, and where the streams are.
//   - groups: single active consumers.
//   - kafka: Kafka's topics, and its consumers as members of those groups. Read kafka_groups.go first.
//     kafka_compression.go says which streams store Kafka's batches as they came.
//   - vhosts, users, quotas, auditlog: who may do what and how much, and who has changed what.
//   - bucket, mirrors: tiered storage and standbys. mirrors_sites.go says what a site refuses while another one is in use.
//   - version: which commands all members know.
//
// # Changes and rolling upgrades
//
// A cluster is upgraded one node after the other, so nodes of two releases work
// together, and those of the older one stop at a command or a field that they do
// not know. Therefore something new is used only once every member knows it:
// until then State.Agreed stays at the older version (version.go), and a command
// that needs a newer one is refused with ErrOldMember. If you add
//
//   - a new command: register it by enterSince in command.go, and say in
//     auditlog_changes.go what it records.
//   - a new field, of a command or of what the state keeps: give it the tags
//     `json:"color,omitempty" since:"11"`.
//   - a new value of an old field: give the command a method needs.
//   - a command that is to do something else from now on: let its apply ask
//     e.Agreed(). All nodes then change at the same place in the log.
//   - a new frame or request between nodes: send it only if State.Agreed says
//     that all members know it.
//
// If there is a fallback, check State.Agreed before proposing, and don't treat the refusal
// as a failure. If a node registers with a new field, it must register again once the
// version rises.
//
// No node serves below Floor, the previous release's version. So other packages ask only for Version, while this one
// keeps the gates that replay old logs.
//
// The first such change after a release adds a version to version.go. Tests check all
// commands and snapshots against what each release knows (version_releases_test.go). When you make
// a release, record what it knows:
//
//	go test ./cluster/catalog -run TestReleases_keepANewOne -release MAJOR.MINOR
//
// Invariants:
//
//   - Apply is a function of the state and the command alone. The proposer
//     draws incarnations and reads the clock; both travel in the command.
//   - A command that was applied before (same request id) changes nothing and
//     gets its first answer again, as long as its id is remembered. Beyond
//     that, commands name what they expect to find (an incarnation, an
//     epoch, a version), so a late repetition is refused, not carried out.
//   - A command that this version does not know is an error of Apply, not of
//     the command: the node must stop, since going on would diverge.
//   - At most one leader is ever recorded for an epoch of a stream (A1).
//   - State.Agreed never falls, and a node that does not know that version can't
//     apply the log from there on (RaiseVersion).
//   - Stream.Retention alone decides a stream's limits, and no rise of the version lowers one. Stream.Policy and
//     Stream.OperatorPolicy are what Policies.Govern gives for its name.
//   - A user's change and its Event in the audit log are one step, so neither exists alone.
//   - No message and no stored offset is here: those are in the streams.
package catalog
