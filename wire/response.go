package wire

// Response is the plain answer, correlation id and code, of the requests that
// need no more: DeclarePublisher, DeletePublisher, Subscribe, Unsubscribe,
// Create, Delete, SaslAuthenticate, Close, CreateSuperStream and
// DeleteSuperStream.
type Response struct {
	To          Key // the request's key
	Correlation uint32
	Code        ResponseCode
}

func (r *Response) Key() Key { return r.To.Answer() }

func (r *Response) fields(c *codec) {
	c.correlation(&r.Correlation)
	c.code(&r.Code)
}

// Refusal returns the answer to a client's request that could not be carried
// out, with the fields that its layout asks for even then. It returns nil for
// a command that is never answered.
func Refusal(request Command, code ResponseCode) Command {
	if q, ok := request.(interface{ refusal(ResponseCode) Command }); ok {
		return q.refusal(code)
	}
	if id, ok := plainlyAnswered(request); ok {
		return &Response{To: request.Key(), Correlation: id, Code: code}
	}
	return nil
}

// plainlyAnswered returns the correlation id of a request answered by Response.
func plainlyAnswered(request Command) (uint32, bool) {
	switch q := request.(type) {
	case *DeclarePublisher:
		return q.Correlation, true
	case *DeletePublisher:
		return q.Correlation, true
	case *Subscribe:
		return q.Correlation, true
	case *Unsubscribe:
		return q.Correlation, true
	case *Create:
		return q.Correlation, true
	case *Delete:
		return q.Correlation, true
	case *SaslAuthenticate:
		return q.Correlation, true
	case *Close:
		return q.Correlation, true
	case *CreateSuperStream:
		return q.Correlation, true
	case *DeleteSuperStream:
		return q.Correlation, true
	}
	return 0, false
}
