package stream

import (
	"errors"
	"slices"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/broker/admission/logins"
	"github.com/millrace/millrace/broker/cursor"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/wire"
)

// The reasons for which a session itself refuses a command.
var (
	errAccess            = errors.New("access refused")
	errTooMany           = errors.New("a limit of the connection is reached")
	errReferenceTooLong  = errors.New("consumer name or publisher name is longer than 255 bytes")
	errReferenceInUse    = errors.New("the connection already has a publisher with this name on the stream")
	errPublisherInUse    = errors.New("publisher id is in use on this connection")
	errSubscriptionInUse = errors.New("subscription id is in use on this connection")
	errGroupActive       = errors.New("a consumer group of this name has members")
	errPartitions        = errors.New("partitions of the super stream are wrong")
	errNameMissing       = errors.New("a single active consumer needs a name")
	errDiskAlarm         = errors.New("a disk alarm stops publishers")
	errArguments         = errors.New("too many arguments")
)

// codes maps errors to response codes. The first matching row counts. An error without a row is
// an internal error.
var codes = []struct {
	err  error
	code wire.ResponseCode
}{
	{logins.ErrMechanism, wire.CodeSaslMechanismNotSupported},
	{logins.ErrMalformed, wire.CodeSaslError},
	{logins.ErrWrong, wire.CodeAuthenticationFailure},
	{logins.ErrLimited, wire.CodeAuthenticationFailure},
	{logins.ErrLoopbackOnly, wire.CodeLoopbackOnly},
	{broker.ErrVHostAccess, wire.CodeVirtualHostAccessFailure},
	{errAccess, wire.CodeAccessRefused},

	{route.ErrStreamMissing, wire.CodeStreamDoesNotExist},
	{catalog.ErrStreamMissing, wire.CodeStreamDoesNotExist},
	{catalog.ErrSuperStreamMissing, wire.CodeStreamDoesNotExist},
	{catalog.ErrStreamExists, wire.CodeStreamAlreadyExists},
	{catalog.ErrSuperStreamExists, wire.CodeStreamAlreadyExists},
	{catalog.ErrExchangeDiffers, wire.CodePreconditionFailed},
	{catalog.ErrStreamDiffers, wire.CodePreconditionFailed},
	{catalog.ErrBadArgument, wire.CodePreconditionFailed},
	{catalog.ErrLimit, wire.CodePreconditionFailed},
	{catalog.ErrStandby, wire.CodePreconditionFailed},
	{catalog.ErrMoved, wire.CodeStreamNotAvailable}, // clients retry, and their address may lead to the other site by then
	{catalog.ErrVHostMissing, wire.CodeVirtualHostAccessFailure},

	{errSubscriptionInUse, wire.CodeSubscriptionIDExists},
	{errGroupActive, wire.CodeGroupActive},
	{errTooMany, wire.CodePreconditionFailed},
	{errReferenceTooLong, wire.CodePreconditionFailed},
	{errReferenceInUse, wire.CodePreconditionFailed},
	{errPublisherInUse, wire.CodePreconditionFailed},
	{errDiskAlarm, wire.CodePreconditionFailed},
	{route.ErrAlarm, wire.CodePreconditionFailed},
	{catalog.ErrGroupDiffers, wire.CodePreconditionFailed},
	{catalog.ErrMemberReplaced, wire.CodePreconditionFailed},
	{errPartitions, wire.CodePreconditionFailed},
	{errNameMissing, wire.CodePreconditionFailed},
	{cursor.ErrFilter, wire.CodePreconditionFailed},
	{errArguments, wire.CodePreconditionFailed},
	{admission.ErrStreamsFull, wire.CodePreconditionFailed},
	{admission.ErrQuota, wire.CodePreconditionFailed},
	{route.ErrNoOffset, wire.CodeNoOffset},

	{replication.ErrDisplaced, wire.CodePublisherDoesNotExist},
	{replication.ErrStarved, wire.CodePreconditionFailed},
	{replication.ErrReferenceInUse, wire.CodePreconditionFailed},
	{replication.ErrReferenceLength, wire.CodePreconditionFailed},
	{replication.ErrEntry, wire.CodePreconditionFailed},
	{replication.ErrNotLeader, wire.CodeStreamNotAvailable},
	{replication.ErrBacklog, wire.CodeStreamNotAvailable},
	{replication.ErrTrackingUnknown, wire.CodeStreamNotAvailable},
	{replication.ErrUnavailable, wire.CodeStreamNotAvailable},
	{replication.ErrMissing, wire.CodeStreamNotAvailable},
	{replication.ErrClosed, wire.CodeStreamNotAvailable},
	{segstore.ErrClosed, wire.CodeStreamNotAvailable},
	{segstore.ErrDamaged, wire.CodeStreamNotAvailable},
	{segstore.ErrHistory, wire.CodeStreamNotAvailable},
	{route.ErrUnavailable, wire.CodeStreamNotAvailable},
	// RabbitMQ answers 15 when its consensus fails. Clients give up on that code, but retry on this one.
	{broker.ErrMetadata, wire.CodeStreamNotAvailable},
	{route.ErrNoReplica, wire.CodeStreamNotAvailable},
	{route.ErrLedElsewhere, wire.CodeStreamNotAvailable},
	{route.ErrPublisherUnknown, wire.CodeStreamNotAvailable},
	{route.ErrPeerFailed, wire.CodeStreamNotAvailable},
}

func codeOf(err error) wire.ResponseCode {
	for _, row := range codes {
		if errors.Is(err, row.err) {
			return row.code
		}
	}
	return wire.CodeInternalError
}

// needsOperator reports whether the node logs a refusal, because its code does not tell the reason or the way out.
func needsOperator(err error) bool {
	reasons := []error{admission.ErrQuota, admission.ErrStreamsFull, catalog.ErrLimit, cursor.ErrFilter, catalog.ErrStandby, catalog.ErrMoved}
	return slices.ContainsFunc(reasons, func(reason error) bool { return errors.Is(err, reason) })
}

// alarmCodeOf is codeOf for a client with wire.PropertyAlarms.
func alarmCodeOf(err error) wire.ResponseCode {
	switch {
	case errors.Is(err, errDiskAlarm), errors.Is(err, replication.ErrStarved):
		return wire.CodeDiskAlarm
	case errors.Is(err, route.ErrAlarm):
		return wire.CodeAlarm
	}
	return codeOf(err)
}
