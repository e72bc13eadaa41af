package kafka

import (
	"errors"
	"fmt"
	"strings"

	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/wire/kafka"
)

// Kafka's error codes, under Kafka's names.
const (
	unknownServerError                 = -1
	offsetOutOfRange                   = 1
	corruptMessage                     = 2
	unknownTopicOrPartition            = 3
	leaderNotAvailable                 = 5
	notLeaderOrFollower                = 6
	requestTimedOut                    = 7
	messageTooLarge                    = 10
	offsetMetadataTooLarge             = 12
	coordinatorLoadInProgress          = 14
	coordinatorNotAvailable            = 15
	notCoordinator                     = 16
	invalidTopic                       = 17
	invalidRequiredAcks                = 21
	illegalGeneration                  = 22
	inconsistentGroupProtocol          = 23
	invalidGroupID                     = 24
	unknownMemberID                    = 25
	invalidSessionTimeout              = 26
	rebalanceInProgress                = 27
	topicAuthorizationFailed           = 29
	groupAuthorizationFailed           = 30
	clusterAuthorizationFailed         = 31
	unsupportedSASLMechanism           = 33
	unsupportedVersion                 = 35
	topicAlreadyExists                 = 36
	invalidPartitions                  = 37
	invalidReplicationFactor           = 38
	invalidReplicaAssignment           = 39
	invalidConfig                      = 40
	notController                      = 41
	invalidRequest                     = 42
	policyViolation                    = 44
	outOfOrderSequenceNumber           = 45
	duplicateSequenceNumber            = 46
	invalidProducerEpoch               = 47
	transactionalIDAuthorizationFailed = 53
	securityDisabled                   = 54
	saslAuthenticationFailed           = 58
	unknownProducerID                  = 59
	nonEmptyGroup                      = 68
	groupIDNotFound                    = 69
	fetchSessionIDNotFound             = 70
	invalidFetchSessionEpoch           = 71
	memberIDRequired                   = 79
	groupMaxSizeReached                = 81
	fencedInstanceID                   = 82
	groupSubscribedToTopic             = 86
	invalidRecord                      = 87
	resourceNotFound                   = 91
	duplicateResource                  = 92
	unacceptableCredential             = 93
	unknownTopicID                     = 100
	fencedMemberEpoch                  = 110
	unreleasedInstanceID               = 111
	unsupportedAssignor                = 112
	mismatchedEndpointType             = 114
	unsupportedEndpointType            = 115
	invalidRegularExpression           = 128
)

// refusal is an error of this package, with the code that the client gets.
type refusal struct {
	code int16
	text string
}

func (r *refusal) Error() string { return r.text }

func refuse(code int16, format string, values ...any) error {
	return &refusal{code: code, text: fmt.Sprintf(format, values...)}
}

var (
	errAccess       = refuse(topicAuthorizationFailed, "the user lacks a permission for this topic or one of its partitions")
	errUnknownTopic = refuse(unknownTopicOrPartition, "the topic or partition does not exist")
	errOutOfRange   = refuse(offsetOutOfRange, "the offset is out of range")
	errTransactions = refuse(transactionalIDAuthorizationFailed, "Millrace has no transactions: remove transactional.id from the producer")

	errOutOfContact = errors.New("this node is out of contact with the cluster's metadata")
	// errRequest ends the connection, because Kafka's protocol has no answer to a request that is not understood.
	errRequest = errors.New("the Kafka port can't serve this request")
)

// codes has the errors of other packages. The first matching row counts.
var codes = []struct {
	err  error
	code int16
	text string // what the client reads, unless that is the error's own text
}{
	{kafka.ErrCorrupt, corruptMessage, ""},
	{kafka.ErrInvalid, invalidRecord, ""},
	{kafka.ErrTooLarge, messageTooLarge, ""},
	{kafka.ErrTransactional, transactionalIDAuthorizationFailed, ""},

	{replication.ErrSequenceGap, outOfOrderSequenceNumber, "the batch does not follow the producer's last one"},
	{replication.ErrSequenceReused, outOfOrderSequenceNumber, "the producer has used these sequences for other batches"},
	{replication.ErrProducerUnknown, unknownProducerID, "the partition has no earlier batch of this producer"},
	{replication.ErrReferenceInUse, invalidProducerEpoch, "the producer has since written to this partition under a later epoch"}, // storePosition maps its other meaning first

	{catalog.ErrSuperStreamExists, topicAlreadyExists, ""},
	{catalog.ErrSuperStreamMissing, unknownTopicOrPartition, ""},
	{catalog.ErrStreamMissing, unknownTopicOrPartition, ""},
	{catalog.ErrStreamExists, invalidTopic, ""}, // a partition's name is taken
	{catalog.ErrStreamDiffers, invalidTopic, ""},
	{catalog.ErrExchangeDiffers, invalidTopic, ""},
	{catalog.ErrGroupMissing, unknownMemberID, ""},
	{catalog.ErrGroupDiffers, inconsistentGroupProtocol, ""},
	{catalog.ErrMemberReplaced, fencedInstanceID, ""},
	{catalog.ErrBadArgument, invalidConfig, ""},
	{catalog.ErrLimit, policyViolation, ""},
	{catalog.ErrStandby, notController, ""},
	{catalog.ErrMoved, notController, ""},
	{admission.ErrQuota, policyViolation, ""},
	{admission.ErrStreamsFull, policyViolation, ""},
}

// codeOf returns an error's code, or 0 for nil. All other errors, such as a missing leader, are temporary. They
// get the code retry, because each call has another one at which clients try again.
func codeOf(err error, retry int16) int16 {
	if err == nil {
		return 0
	}
	if r, ok := errors.AsType[*refusal](err); ok {
		return r.code
	}
	for _, row := range codes {
		if errors.Is(err, row.err) {
			return row.code
		}
	}
	return retry
}

// groupCodeOf is codeOf for a join or a leave. Only at notCoordinator do all clients try those again.
func groupCodeOf(err error) int16 {
	switch {
	case errors.Is(err, catalog.ErrLimit):
		return groupMaxSizeReached
	case errors.Is(err, catalog.ErrStaleVersion):
		return rebalanceInProgress
	}
	return codeOf(err, notCoordinator)
}

// messageOf returns the error message of an answer.
func messageOf(err error) *string {
	if err == nil {
		return nil
	}
	return new(shorten(textOf(err)))
}

// textOf describes an error in Kafka's terms.
func textOf(err error) string {
	for _, row := range codes {
		if row.text != "" && errors.Is(err, row.err) {
			return row.text
		}
	}
	return err.Error()
}

// textBytesMax bounds a text that may repeat what a client has sent. An answer can't hold one above 32 KiB.
const textBytesMax = 1 << 10

func shorten(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), textBytesMax)], "?")
}
