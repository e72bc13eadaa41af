package route

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/millrace/millrace/replication"
)

// The reasons why a command does not reach a replica, or finds nothing there.
var (
	ErrStreamMissing = errors.New("stream does not exist")
	// ErrUnavailable is temporary, so the caller may retry.
	ErrUnavailable      = errors.New("stream has no leader, or no open replica on this node, at the moment")
	ErrNoReplica        = errors.New("stream has no replica on this node")
	ErrLedElsewhere     = errors.New("another node leads the stream")
	ErrNoOffset         = errors.New("no offset")
	ErrAlarm            = errors.New("publishers are held up by an alarm")
	ErrPublisherUnknown = errors.New("the leader's node does not know the publisher any more")
	ErrPeerFailed       = errors.New("the leader's node failed")
	// ErrPeerBusy says that the link to a node is full. The caller may retry soon.
	ErrPeerBusy = errors.New("broker: too many requests wait for the node")

	errPeerTimeout      = errors.New("the leader's node did not answer in time")
	errFetching         = errors.New("the replica's node waits for the bucket")
	errMalformedRequest = errors.New("request of another node is malformed")
)

// The next functions decide what follows a failure.

// IsRetriable reports whether a command that failed with err may succeed after an election, or once the
// link is back.
func IsRetriable(err error) bool {
	return errors.Is(err, ErrUnavailable) || errors.Is(err, replication.ErrNotLeader) ||
		errors.Is(err, replication.ErrStuck) || errors.Is(err, ErrPublisherUnknown)
}

// unreached marks a request that got no answer as temporary, whatever the link's reason is. The
// link may come back soon, or another node may be elected.
func unreached(err error) error { return errors.Join(ErrUnavailable, err) }

// failureOf returns the error of a request from the other node's status or the link's error. A node
// that has failed counts as unreached.
func failureOf(status Status, linkErr error) error {
	err := cmp.Or(linkErr, errorOf(status))
	if linkErr != nil || errors.Is(err, ErrPeerFailed) || errors.Is(err, replication.ErrUnavailable) {
		return unreached(err)
	}
	return err
}

// OutcomeUnknown reports whether a failed batch may be stored all the same, because its leader
// went away. The client then gets a MetadataUpdate and no PublishError.
func OutcomeUnknown(err error) bool {
	return errors.Is(err, replication.ErrNotLeader) || errors.Is(err, replication.ErrUnavailable) ||
		errors.Is(err, replication.ErrClosed) || errors.Is(err, ErrPublisherUnknown)
}

// LeavesGap reports whether a publisher with a deduplication name must end after a batch failed
// with err. If a later batch were stored, the failed one would count as a duplicate when the
// client resends it. It would then be confirmed without being stored.
func LeavesGap(err error) bool {
	return err != nil && !OutcomeUnknown(err) && !errors.Is(err, replication.ErrDisplaced) && !IsOutOfSequence(err)
}

// IsOutOfSequence reports whether the leader has refused an idempotent batch for its sequences. It judges the later
// batches too, so their publisher may go on.
func IsOutOfSequence(err error) bool {
	return errors.Is(err, replication.ErrSequenceGap) || errors.Is(err, replication.ErrSequenceReused) ||
		errors.Is(err, replication.ErrProducerUnknown)
}

// Status is the outcome of a request to another node.
type Status uint16

const (
	statusDone      Status = iota
	statusNotLeader        // the node does not lead the stream in that epoch; a batch may or may not be stored
	statusDisplaced
	statusReferenceInUse
	statusReferenceLength
	statusEntry
	statusBacklog
	statusUnavailable
	statusPublisher // the node knows no publisher of that number
	statusMalformed // the method is unknown, or the body can't be decoded
	statusAlarm
	statusInternal
	statusNoOffset
	statusFetching
	statusSequenceGap
	statusSequenceReused
	statusProducerUnknown
	statusMetadataFull
)

// statuses maps errors to statuses and back. The first matching row counts. An error without a
// row is statusInternal.
var statuses = []struct {
	status Status
	err    error
}{
	{statusNotLeader, replication.ErrNotLeader},
	{statusNotLeader, replication.ErrMissing},
	{statusDisplaced, replication.ErrDisplaced},
	{statusReferenceInUse, replication.ErrReferenceInUse},
	{statusReferenceLength, replication.ErrReferenceLength},
	{statusEntry, replication.ErrEntry},
	{statusBacklog, replication.ErrBacklog},
	{statusPublisher, ErrPublisherUnknown},
	{statusPublisher, replication.ErrStuck}, // nodes of every release then send the publisher away
	{statusUnavailable, replication.ErrUnavailable},
	{statusUnavailable, ErrUnavailable},
	{statusUnavailable, replication.ErrClosed},
	{statusUnavailable, replication.ErrTrackingUnknown},
	{statusMalformed, errMalformedRequest},
	{statusAlarm, ErrAlarm},
	{statusAlarm, replication.ErrStarved},
	{statusNoOffset, ErrNoOffset},
	{statusFetching, errFetching},
	{statusSequenceGap, replication.ErrSequenceGap},
	{statusSequenceReused, replication.ErrSequenceReused},
	{statusProducerUnknown, replication.ErrProducerUnknown},
	{statusMetadataFull, replication.ErrMetadataFull},
	{statusInternal, ErrPeerFailed},
}

func statusOf(err error) Status {
	if err == nil {
		return statusDone
	}
	for _, row := range statuses {
		if errors.Is(err, row.err) {
			return row.status
		}
	}
	return statusInternal
}

// errorOf returns the error for a status. An unknown status, from a newer node, is ErrPeerFailed.
func errorOf(status Status) error {
	if status == statusDone {
		return nil
	}
	for _, row := range statuses {
		if row.status == status {
			return row.err
		}
	}
	return fmt.Errorf("%w: status %d", ErrPeerFailed, status)
}
