package wire

// ClaimPublisher is Millrace's variant of DeclarePublisher, for brokers with PropertyClaims. The stream
// remembers the instance that last declared a reference, and refuses any other with CodePublisherDoesNotExist,
// unless it Replaces that one.
type ClaimPublisher struct {
	DeclarePublisher
	Instance uint64 // random and above 1; a publisher keeps it when it reconnects
	Replaces uint64 // the Owner of an earlier answer, or 0
}

func (*ClaimPublisher) Key() Key { return KeyClaimPublisher }

func (q *ClaimPublisher) fields(c *codec) {
	q.DeclarePublisher.fields(c)
	c.u64("instance", &q.Instance)
	c.u64("replaces", &q.Replaces)
}

func (q *ClaimPublisher) refusal(code ResponseCode) Command {
	return &ClaimPublisherResponse{Correlation: q.Correlation, Code: code}
}

// ClaimPublisherResponse names the instance that has the reference now, or 0 if the stream records none.
type ClaimPublisherResponse struct {
	Correlation uint32
	Code        ResponseCode
	Owner       uint64
}

func (*ClaimPublisherResponse) Key() Key { return KeyClaimPublisher.Answer() }

func (q *ClaimPublisherResponse) fields(c *codec) {
	c.correlation(&q.Correlation)
	c.code(&q.Code)
	c.u64("owner", &q.Owner)
}
