package amqp

import (
	"errors"
	"fmt"
	"strings"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/declare"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/wire/amqp091"
)

// exception is an error that the client is told. Its code decides whether it closes the channel or
// the connection.
type exception struct {
	code   amqp091.Code
	cause  error
	method amqp091.MethodID // that failed; 0 if none did
}

func raise(code amqp091.Code, format string, arguments ...any) *exception {
	return &exception{code: code, cause: fmt.Errorf(format, arguments...)}
}

func (e *exception) Error() string { return e.code.String() + " - " + declare.Words(e.cause) }
func (e *exception) Unwrap() error { return e.cause }

// text is what fits a short string. Some clients fail on text that is not UTF-8.
func (e *exception) text() string {
	text := e.Error()
	return strings.ToValidUTF8(text[:min(len(text), amqp091.ShortMax)], "")
}

// exceptionOf returns the exception for the failure of a request. A failure of the cluster closes
// the connection, because clients then connect and try again.
func exceptionOf(err error) *exception {
	if e, ok := errors.AsType[*exception](err); ok {
		return e
	}
	code := amqp091.InternalError
	switch {
	case declare.Code(err) != 0:
		code = amqp091.Code(declare.Code(err))
	case errors.Is(err, route.ErrStreamMissing):
		code = amqp091.NotFound
	case errors.Is(err, route.ErrNoReplica):
		code = amqp091.PreconditionFailed
	case errors.Is(err, broker.ErrVHostAccess):
		code = amqp091.NotAllowed
	}
	return &exception{code: code, cause: err}
}

func isMissing(err error) bool { return declare.Code(err) == int(amqp091.NotFound) }

// These end a connection without an exception.
var (
	errClosedByClient = errors.New("closed by the client")
	errOtherProtocol  = errors.New("the client does not speak AMQP 0-9-1")
)
