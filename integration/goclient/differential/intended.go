package differential

// Patterns that many rows share.
const (
	none         = `\(absent\)`
	badLimit     = `.*("x-max-age":"7d"|"x-max-length-bytes":-1)`
	noPermission = `403 access refused: user "app" has no \w+ permission`
)

// intended lists the differences that are deliberate, or that a release has promised. Every other
// difference is a fault to mend. `make docs` writes the table into docs/reference/differences.md.
var intended = []row{
	{
		topic: "other queues", rabbitmq: "has classic and quorum queues", millrace: "refuses them with 406, or 400 over HTTP",
		reason: "It is a broker for streams.",
		matches: []match{
			{step: `(amqp|http) declare-stream \S+ {"arguments":{("x-queue-type":"classic")?}`, field: "code", rabbitmq: "ok|201", millrace: "40[06] .*has only streams", parts: true},
		},
	},
	{
		topic: "other exchanges", rabbitmq: "has headers exchanges, `amq.headers`, `amq.match` and `amq.rabbitmq.trace`", millrace: "refuses the type, and lacks these exchanges",
		reason: "It routes by keys only.",
		matches: []match{
			{step: `(amqp|http) declare-exchange .*"type":"headers"`, field: "code", rabbitmq: "ok|201", millrace: `40[06] .*the type is "headers"`, parts: true},
			{step: `(amqp|http) bind "amq\.(headers|match)"`, field: "code", rabbitmq: "ok|201", millrace: "404", parts: true},
			{step: "http list", field: `exchanges "amq\.(headers|match|rabbitmq\.trace)"$`, millrace: none},
		},
	},
	{
		topic: "the default exchange", rabbitmq: "lists it with a binding for each queue, and refuses a passive declaration", millrace: "leaves it out of the lists, and answers that it exists",
		reason: "Nobody can change it, and existing programs may check for it.",
		matches: []match{
			{step: "http list", field: `exchanges ""$|bindings "" "queue" [^/]*$`, millrace: none},
			{step: `amqp find-exchange ""$`, field: "code", rabbitmq: "403 .*default exchange", millrace: "ok"},
		},
	},
	{
		topic: "offsets", rabbitmq: "gives a stored offset an offset of its own, which leaves an offset gap", millrace: "numbers only messages; a mirror or an import keeps the gaps",
		reason:  "A lag then counts messages.",
		matches: []match{{step: "(amqp|stream) consume", field: "offsets", when: afterStoredOffset}},
	},
	{
		topic: "what a super stream is", rabbitmq: "treats any exchange as one, and deletes all its streams with it", millrace: "takes only a [plain direct exchange](compatibility.md#exchanges); for another it answers code 2, or 17 to a create",
		reason: "The streams behind other exchanges are not partitions.",
		matches: []match{
			{step: "stream (partitions|route)", field: "code", rabbitmq: "ok", millrace: "2 ", when: ofOtherExchange},
			{step: "stream delete-super-stream", field: "code", rabbitmq: "ok", millrace: "2 ", when: ofOtherExchange, parts: true},
			{step: "stream declare-super-stream", field: "code", rabbitmq: "5 ", millrace: "17 ", when: ofOtherExchange},
		},
	},
	{
		topic: "a partition without an order", rabbitmq: "may put it anywhere", millrace: "puts it last, and lists its `x-stream-partition-order`",
		reason: "The other partitions keep their numbers, and so their active consumers.",
		matches: []match{
			{step: "stream partitions", field: "result", when: reordered},
			{step: "http list", field: `bindings "\w[^ ]*" "queue" .* / arguments / x-stream-partition-order$`, rabbitmq: none},
		},
	},
	{
		topic: "arguments of a binding", rabbitmq: "keeps them, and tells two bindings apart by them", millrace: "keeps only a partition's order",
		reason: "They route nothing without headers exchanges.",
		matches: []match{
			{step: "http list", field: `bindings .* / arguments / x-owner$`, millrace: none},
			{step: "http list", field: `bindings .* / arguments / x-stream-partition-order$`, millrace: none, when: ofNoPartition},
			{step: "http list", field: `bindings .* "twice"$`, rabbitmq: "listed listed $", millrace: "listed $", parts: true},
		},
	},
	{
		topic: "invalid retention, such as a `max-age` of `7d` or a negative size", rabbitmq: "takes it on the stream port and for a super stream", millrace: "refuses it everywhere",
		reason: "The stream would not have the intended retention.",
		matches: []match{
			{step: "stream declare-(super-)?stream " + badLimit, field: "code", rabbitmq: "ok", millrace: "1[57] ", parts: true},
			{step: "http declare-super-stream " + badLimit, field: "code", rabbitmq: "204", millrace: "400 .*max-(age|length-bytes)", parts: true},
		},
	},
	{
		topic: "a stream's arguments in lists", rabbitmq: "drops unknown arguments of the stream port and of a super stream, and adds `x-queue-leader-locator` to a partition", millrace: "[shows what was declared](management.md#what-a-tool-reads-back)",
		reason: "Tools compare what they read with what they wrote.",
		matches: []match{
			{step: "http (list|find-stream)", field: `queues \S+ / arguments / (x-)?owner$`, rabbitmq: none},
			{step: "http (list|find-stream)", field: `queues \S+ / arguments / x-queue-leader-locator$`, rabbitmq: `"balanced"`, millrace: none, when: ofPartition},
		},
	},
	{
		topic: "`if-empty`", rabbitmq: "deletes a stream even if it has messages", millrace: "refuses with 406, or 400 over HTTP",
		reason:  "The caller asked to lose nothing.",
		matches: []match{{step: `(amqp|http) delete-stream .*"if-empty":true`, field: "code", rabbitmq: "ok|204", millrace: "40[06] .* empty", parts: true}},
	},
	{
		topic: "a bad `x-stream-offset`", rabbitmq: "closes the connection with 541", millrace: "closes the channel with 406, and names the valid values",
		reason:  "It is the client's mistake.",
		matches: []match{{step: `amqp consume .*"from":"yesterday"`, field: "code", rabbitmq: "541", millrace: "406 .*x-stream-offset must be"}},
	},
	{
		topic: "an `expiration` that is not a number", rabbitmq: "refuses the message", millrace: "stores it",
		reason:  "No message expires by it, and existing programs may send any text.",
		matches: []match{{step: "(amqp|http) publish", field: "code", rabbitmq: "40[06] .*invalid expiration", millrace: "ok|200", parts: true}},
	},
	{
		topic: "an AMQP message without properties", rabbitmq: "stores no properties section", millrace: "stores an empty one",
		reason:  "Existing stream consumers may rely on that section.",
		matches: []match{{step: "stream consume", field: `message m\d+ / properties$`, rabbitmq: "null", millrace: `"empty"`}},
	},
	{
		topic: "policies", rabbitmq: "refuses `max-age` in an operator policy, and takes a `max-length-bytes` of 0", millrace: "takes the first, and refuses the second",
		reason: "Operators need to cap the age, and a 0 that means no limit would delete nearly everything.",
		matches: []match{
			{step: `http set-operator-policy .*"definition":{"max-age":"7D"}`, field: "code", rabbitmq: "400", millrace: "201", parts: true},
			{step: `http set-policy .*"definition":{"max-length-bytes":0}`, field: "code", rabbitmq: "201", millrace: "400", parts: true},
		},
	},
	{
		topic: "Metadata, Partitions and Route", rabbitmq: "answers every user of the virtual host", millrace: "answers code 16 without read or write on the names, or code 6 to Metadata of the Go and .NET clients; Route needs write",
		reason: "A user learns nothing about streams that it may not use.",
		matches: []match{
			{step: "stream (partitions|route)", field: "code", rabbitmq: "ok|2 ", millrace: "16 ", when: restricted},
			{step: "stream find-stream", field: "result", millrace: `\[access refused\]`, when: restricted},
		},
	},
	{
		topic: "permissions over HTTP", rabbitmq: "creates a super stream without any, and publishes with write on the exchange alone", millrace: "asks for [those of the stream port](management.md#calls) too",
		reason: "The tag `management` must not widen a permission.",
		matches: []match{
			{step: "http declare-super-stream", field: "code", rabbitmq: "204", millrace: noPermission, when: restricted, parts: true},
			{step: "http declare-super-stream", field: "code", rabbitmq: "400", millrace: noPermission, when: restricted},
			{step: "http publish", field: "code", rabbitmq: "200", millrace: noPermission + ` for "`, when: refusesStream, parts: true},
		},
	},
	{
		topic: "QueryPublisherSequence", rabbitmq: "needs the read permission", millrace: "accepts write too",
		reason:  "The Java and Python clients ignore the refusal, and then reuse publishing ids.",
		matches: []match{{step: "stream publish .*reference", field: "code", rabbitmq: "16 ", when: restricted, parts: true}},
	},
	{
		topic: "a topic permission whose exchange is deleted", rabbitmq: "deletes it too", millrace: "keeps it",
		reason:  "A user could otherwise lift its limit by declaring the exchange anew.",
		matches: []match{{step: "http list", field: `topic-permissions "app" "new"$`, rabbitmq: none, parts: true}},
	},
	{
		topic: "a request with two faults", rabbitmq: "names one", millrace: "may name the other",
		reason: "Both codes are true, and nothing is changed.",
		matches: []match{
			{step: `stream declare-super-stream .*("x-stream-filter-size-bytes":256|"x-initial-cluster-size":0|"nearest")`, field: "code", rabbitmq: "5 ", millrace: "15 "},
			{step: "http publish", field: "code", rabbitmq: "400 406 .*(unacceptable_type_in_header|user_id)", millrace: noPermission, when: restricted},
			{step: `http unbind ("" |.*"exchange":"")`, field: "code", rabbitmq: "404", millrace: "403 .*default exchange"},
			{step: `http delete-exchange "amq.other"`, field: "code", rabbitmq: "404", millrace: "403 .*reserved"},
			{step: "stream delete-super-stream", field: "code", rabbitmq: "16 ", millrace: "2 ", when: restricted},
		},
	},
	{
		topic: "HTTP status of a refusal", rabbitmq: "gives 401 for a missing right, 400 for a forbidden message, and 404 first if the object is missing", millrace: "gives 403, and 404 for another tenant's virtual host",
		reason: "401 means a failed login, and a refusal must not tell what exists.",
		matches: []match{
			{step: "http", field: "code", rabbitmq: "401", millrace: "403"},
			{step: "http", field: "code", rabbitmq: "401", millrace: "404", when: shutOut},
			{step: "http publish", field: "code", rabbitmq: "400 403 ACCESS_REFUSED", millrace: "403"},
			{step: "http (publish|unbind|delete-)", field: "code", rabbitmq: "404", millrace: noPermission, when: restricted},
		},
	},
	{
		topic: "other HTTP statuses", rabbitmq: "gives 201 for a new permission, 404 for deleting an absent one, and 204 for a new super stream", millrace: "gives 204, 204 and 201",
		reason: "Existing scripts may check these.",
		matches: []match{
			{step: "http set-permission", field: "code", rabbitmq: "201", millrace: "204"},
			{step: "http delete-permission", field: "code", rabbitmq: "404", millrace: "204"},
			{step: "http declare-super-stream", field: "code", rabbitmq: "204", millrace: "201"},
		},
	},
	{
		topic: "an empty `effective_policy_definition`", rabbitmq: "is `[]` with `disable_stats`", millrace: "is `{}`",
		reason:  "A field keeps one type.",
		matches: []match{{step: "http (list|find-stream)", field: `queues \S+ / effective_policy_definition$`, rabbitmq: `\[\]`, millrace: none}},
	},
}
