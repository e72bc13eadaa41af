package stream

// library lists the faults of a client library that the broker works around, because they lose messages or
// stop an application. Other clients get the plain protocol.
type library struct {
	// oneSubBatch: it reads only the first sub-batch of a chunk, and crashes on one after a plain message.
	oneSubBatch bool
	// ignoresSequenceErrors: it takes a failed QueryPublisherSequence for 0, and reuses stored ids.
	ignoresSequenceErrors bool
	// joinsFirst: while it resubscribes, a ConsumerUpdate blocks the thread that must read the other partitions' answers.
	joinsFirst bool
	// tracksByName: it resumes a named consumer at its stored offset, but asks for "next" again until it has stored one.
	tracksByName bool
	// storesZero: with manual tracking it stores the offset 0 before it has had a message, and then resumes at 1.
	storesZero bool
	// stampsIDs: it writes its own count into a message, so a resent id does not come from the application.
	stampsIDs bool
	// needsDeletion: it never declares a publisher again if DeletePublisher fails, as it would after a refusal.
	needsDeletion bool
	// needsMetadata: it takes refused metadata for a deleted stream and stops reconnecting, but retries "not available".
	needsMetadata bool
	// givesUp: it closes a running consumer or producer for good if its next Subscribe or DeclarePublisher gets "access refused".
	givesUp bool
}

// libraries has RabbitMQ's clients by their peer property "platform".
var libraries = map[string]library{
	".NET":       {needsMetadata: true},
	"Golang":     {needsMetadata: true},
	"Java":       {ignoresSequenceErrors: true, joinsFirst: true, tracksByName: true, storesZero: true, givesUp: true},
	"javascript": {oneSubBatch: true},
	"Python":     {ignoresSequenceErrors: true, stampsIDs: true, needsDeletion: true},
}
