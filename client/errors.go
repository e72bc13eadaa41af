package client

import (
	"errors"
	"fmt"

	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/compress"
)

var (
	// ErrClosed: the connection, publisher or consumer was closed by its owner.
	ErrClosed = errors.New("client closed")
	// ErrSilent: nothing came from the broker for two heartbeat intervals.
	ErrSilent = errors.New("broker silent")
	// ErrStreamUnavailable: the broker gave up a publisher or consumer, because
	// the stream was deleted or its leader changed.
	ErrStreamUnavailable = errors.New("stream became unavailable")
	// ErrStreamReplaced: the stream was deleted and created again, so its old offsets mean
	// nothing.
	ErrStreamReplaced = errors.New("it was deleted and created again")
	// ErrTooLarge: a message does not fit into a frame.
	ErrTooLarge = errors.New("message too large")
	// ErrName: a name, reference or filter value that the protocol cannot carry.
	ErrName = errors.New("string too long for the protocol")
	// ErrNoLeader: the stream has no leader.
	ErrNoLeader = errors.New("stream has no leader")
	// ErrNoBroker: a reliable publisher or consumer has given up, since no broker served
	// the stream for as long as its Recovery allows.
	ErrNoBroker = errors.New("no broker serves the stream")
	// ErrTakenOver: another publisher now uses the same reference.
	ErrTakenOver = errors.New("another publisher has taken over the publisher name")
	// ErrMessagesLost ends a ReliablePublisher with a reference whose caller chooses the publishing ids,
	// after a restore, a recovery, a forced promotion, or the replacement of the stream. Open a new one,
	// and send all after its Last.
	// A Client returns it for messages with a PublishingID.
	ErrMessagesLost = errors.New("the stream has lost confirmed messages of this publisher")
	// ErrExpression: a filter expression is invalid, or the broker does not know expressions.
	ErrExpression = errors.New("the filter is refused")
	// ErrAlarm: a disk or memory alarm refuses new publishers. A Client or ReliablePublisher waits for its end, and
	// returns this only after its timeout. Brokers other than Millrace give only the code.
	ErrAlarm = errors.New("publishers are stopped")
	// ErrOrder: a publishing id that is not above the one before.
	ErrOrder = errors.New("publishing ids must increase")
	// ErrIDs: all 256 publishers or subscriptions of the connection are in use.
	ErrIDs = errors.New("no id left on the connection")
)

// CodeError is a request that the broker refused.
type CodeError struct {
	Command wire.Key
	Code    wire.ResponseCode
}

func (e *CodeError) Error() string {
	text := fmt.Sprintf("%s: %s (code %d)", e.Command, e.Code, uint16(e.Code))
	if e.Command == wire.KeyOpen && e.Code == wire.CodePreconditionFailed {
		text += "; the user or the virtual host may have reached its quota of connections"
	}
	return text
}

// Code returns the response code in err: CodeOK for nil, 0 if there is none.
func Code(err error) wire.ResponseCode {
	if err == nil {
		return wire.CodeOK
	}
	var refused *CodeError
	if errors.As(err, &refused) {
		return refused.Code
	}
	return 0
}

// ClosedError means that the broker closed the connection.
type ClosedError struct {
	Code   wire.ResponseCode
	Reason string
}

func (e *ClosedError) Error() string {
	return fmt.Sprintf("broker closed the connection: %s (code %d)", e.Reason, uint16(e.Code))
}

// refusal is the code with which a broker refused a request or ended the
// connection, 0 if err is something else.
func refusal(err error) wire.ResponseCode {
	var closed *ClosedError
	if errors.As(err, &closed) {
		return closed.Code
	}
	if err == nil {
		return 0
	}
	return Code(err)
}

// check turns a response code into an error.
func check(command wire.Key, code wire.ResponseCode) error {
	switch code {
	case wire.CodeOK:
		return nil
	case wire.CodeDiskAlarm:
		return alarmError(command, "disk")
	case wire.CodeAlarm:
		return alarmError(command, "memory or disk")
	}
	return &CodeError{Command: command, Code: code}
}

// checkNames rejects names that are too long for a protocol string.
func checkNames(names ...string) error {
	for _, name := range names {
		if len(name) > wire.StringMax {
			return fmt.Errorf("%w: %d bytes, at most %d", ErrName, len(name), wire.StringMax)
		}
	}
	return nil
}

// ErrCompression means that a sub-batch is corrupt, differs from its declared size, or uses an
// unknown compression.
var ErrCompression = compress.ErrBadData
