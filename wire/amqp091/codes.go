package amqp091

import "strconv"

// Code is the reason in connection.close, channel.close and basic.return.
type Code uint16

// The codes that a broker of streams uses.
const (
	Success            Code = 200
	NoRoute            Code = 312
	ConnectionForced   Code = 320
	AccessRefused      Code = 403
	NotFound           Code = 404
	PreconditionFailed Code = 406
	FrameError         Code = 501
	SyntaxError        Code = 502
	CommandInvalid     Code = 503
	ChannelError       Code = 504
	UnexpectedFrame    Code = 505
	ResourceError      Code = 506
	NotAllowed         Code = 530
	NotImplemented     Code = 540
	InternalError      Code = 541
)

var codeNames = map[Code]string{
	Success: "OK", NoRoute: "NO_ROUTE", ConnectionForced: "CONNECTION_FORCED", AccessRefused: "ACCESS_REFUSED",
	NotFound: "NOT_FOUND", PreconditionFailed: "PRECONDITION_FAILED", FrameError: "FRAME_ERROR", SyntaxError: "SYNTAX_ERROR",
	CommandInvalid: "COMMAND_INVALID", ChannelError: "CHANNEL_ERROR", UnexpectedFrame: "UNEXPECTED_FRAME",
	ResourceError: "RESOURCE_ERROR", NotAllowed: "NOT_ALLOWED", NotImplemented: "NOT_IMPLEMENTED", InternalError: "INTERNAL_ERROR",
}

// String returns the name with which RabbitMQ begins the text of an error.
func (c Code) String() string {
	if name, known := codeNames[c]; known {
		return name
	}
	return strconv.Itoa(int(c))
}

// ClosesChannel reports whether the code ends only a channel. The others end the connection.
func (c Code) ClosesChannel() bool { return c >= AccessRefused && c <= PreconditionFailed }
