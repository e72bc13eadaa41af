package wire

// Millrace's additions to the protocol. Clients that don't ask for them get RabbitMQ's answers.
const (
	// PropertyExtensions is a peer property. A client sets it to "true" if it knows these additions.
	// A broker that offers them answers with the same property.
	PropertyExtensions = "millrace.extensions"
	// StoredAtStart takes the place of an offset in StoreOffset and QueryOffsetResponse. It means that
	// the consumer begins at offset 0, and has finished no message.
	StoredAtStart uint64 = 0xFFFF_FFFF_5A45_524F
)
