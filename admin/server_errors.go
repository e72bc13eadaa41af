package admin

import (
	"errors"
	"net/http"
	"os"

	"github.com/millrace/millrace/admin/router"
	"github.com/millrace/millrace/broker/admission/tokens"
	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/node/hosting"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore"
)

// Failure is the body of every error response.
type Failure struct {
	Code    string `json:"code"`
	Message string `json:"message"`
	Try     string `json:"try,omitempty"` // what the operator can do
	// Cause tells failures of one code apart. HandingOver is the only one.
	Cause string `json:"cause,omitempty"`
	// Findings are those that refuse the request, if its code is NotAccepted.
	Findings []Finding `json:"findings,omitempty"`
}

// Errors that mounted APIs use too.
var (
	ErrNotAllowed   = errors.New("the user's tags do not allow this")
	ErrBadBody      = errors.New("the request body is not the JSON that this endpoint expects")
	ErrBadQuery     = router.ErrBadQuery
	ErrNoConnection = errors.New("no such connection")
	ErrManyDeleted  = errors.New("more than one deleted stream has that name")
	ErrNotLed       = errors.New("the stream has no leader at present")
	ErrSource       = errors.New("the source can't be read")
	ErrNoBucket     = errors.New("nothing is uploaded to a bucket")
	ErrBucket       = errors.New("the bucket can't be used")
	ErrSilent       = errors.New("the node does not answer")
	errUsageUnknown = errors.New("it is unknown which offsets are in use")
)

var (
	errNoReplica       = errors.New("no replica of the stream on this node")
	errElsewhere       = errors.New("another node leads the stream")
	errStranded        = errors.New("too few of its replicas are running to elect one")
	errNotReady        = errors.New("is not ready")
	errNoCredentials   = errors.New("credentials are needed")
	errBadCredentials  = errors.New("user or password is wrong")
	errSessionEnded    = errors.New("the session has ended")
	errReadOnly        = errors.New("the console of this node is read-only")
	errLimitedLogin    = errors.New("too many different wrong passwords came from your address for this user")
	errLoopbackLogin   = errors.New("the user may log in only from loopback, and not through a proxy")
	errLateLogin       = errors.New("the password could not be checked in time")
	errOtherHost       = errors.New("the Host header is not a name of this node")
	errManyConnections = errors.New("more than one connection has that name")
	errPartitionExists = errors.New("nothing was created")
	errNoBinding       = errors.New("no such binding")
	errNoReference     = errors.New("nothing is stored under that name")
	errReferenceTaken  = errors.New("something is already stored under that name")
	errNothingRead     = errors.New("the stream is empty, so there is no offset to store")
)

// Codes of errors that the command line tells apart.
const (
	NoSuchCall    = "no_such_call" // the node may run an older version
	NotAccepted   = "not_accepted"
	NotReady      = "not_ready"
	Shortens      = "shortens_retention"
	StreamDiffers = "stream_differs"
	StreamEmpty   = "stream_empty"
	StreamMissing = "stream_missing"
)

// HandingOver is the cause of not_led while a leader hands its stream over. The call has changed nothing.
const HandingOver = "handing_over"

const (
	tryAfterElection  = "ask again in a moment; a leader is being elected"
	tryEmptyDirectory = "a node can join another cluster only with an empty data directory: stop it, move the directory away, and start it with --join"
)

// statuses maps errors to responses. The first matching row applies.
var statuses = []struct {
	err    error
	status int
	code   string
	try    string
}{
	{errNoCredentials, http.StatusUnauthorized, "no_credentials", "send a user and password (basic authentication)"},
	{errBadCredentials, http.StatusUnauthorized, "bad_credentials", "check the user and password; guest may log in only from loopback; a changed bootstrap password has no effect, so see millrace user reset --help"},
	{errLoopbackLogin, http.StatusUnauthorized, "loopback_only", "log in as another user, or on the node's own machine"},
	{errLimitedLogin, http.StatusUnauthorized, "too_many_guesses", "wait for a minute and log in with the right password"},
	{tokens.ErrExpired, http.StatusUnauthorized, "token_expired", "get a new token from the issuer"},
	{tokens.ErrRefused, http.StatusUnauthorized, "bad_token", "the node's log says why (login failed)"},
	{tokens.ErrNoKeys, http.StatusServiceUnavailable, "no_keys", "ask again when the issuer answers; millrace status, with a password, says what fails"},
	{errSessionEnded, http.StatusUnauthorized, "session_ended", "sign in again"},
	{errReadOnly, http.StatusForbidden, "read_only", "use the command line, or change the setting http.console"},
	{errLateLogin, http.StatusServiceUnavailable, "late_login", "ask again in a moment; many passwords are being checked"},
	{errOtherHost, http.StatusMisdirectedRequest, "other_host", "ask it by its IP address, localhost or its node name, or name the host in its setting http.hosts"},
	{ErrNotAllowed, http.StatusForbidden, "not_allowed", "log in as another user, or have an administrator change the tags (millrace user tags)"},
	{router.ErrUncleanPath, http.StatusBadRequest, "unclean_path", "the calls of /api/v1 take names in the query: see /api/v1/openapi.yaml"},
	{errNoDryRun, http.StatusBadRequest, "no_dry_run", "docs/reference/findings.md lists the calls that have one"},
	{ErrBadBody, http.StatusBadRequest, "bad_body", "see /api/v1/openapi.yaml"},
	{catalog.ErrBadArgument, http.StatusBadRequest, "bad_argument", ""},
	{errHidden, http.StatusConflict, "name_taken", "choose another name, or delete the other one first; millrace stream undelete takes a new name with --as"},
	{errPartitionTaken, http.StatusConflict, "partition_exists", "delete that stream, or make it a partition with millrace exchange bind"},
	{errPartitionExists, http.StatusConflict, "partition_exists", "choose another name; a super stream creates its own partitions"},
	{catalog.ErrSuperStreamExists, http.StatusConflict, "super_stream_exists", "millrace super describe NAME shows its partitions"},
	{catalog.ErrSuperStreamMissing, http.StatusNotFound, "super_stream_missing", "see millrace super list"},
	{catalog.ErrExchangeDiffers, http.StatusConflict, "exchange_differs", "choose another name"},
	{catalog.ErrExchangeMissing, http.StatusNotFound, "exchange_missing", "see millrace exchange list"},
	{errNoBinding, http.StatusNotFound, "binding_missing", "see millrace exchange bindings"},
	{catalog.ErrStreamExists, http.StatusConflict, "stream_exists", "the stream already exists with the same arguments, so there is nothing to do"},
	{catalog.ErrStreamDiffers, http.StatusConflict, StreamDiffers, "millrace stream retention STREAM --set changes a stream's retention; add --dry-run to see what would be deleted"},
	{catalog.ErrStreamMissing, http.StatusNotFound, StreamMissing, "see millrace stream list"},
	{catalog.ErrNotKept, http.StatusNotFound, "not_kept", "see millrace stream deleted"},
	{errNotErased, http.StatusGatewayTimeout, "not_erased", "the node keeps erasing in the background; millrace status shows whether its disk works"},
	{catalog.ErrNameTaken, http.StatusConflict, "name_taken", "choose another name with millrace stream undelete STREAM --as NAME, or delete the new one first"},
	{catalog.ErrExists, http.StatusConflict, "exists", "change that one instead"},
	{ErrManyDeleted, http.StatusConflict, "many_deleted", "choose one with --id; millrace stream deleted lists them"},
	{catalog.ErrReplicaMissing, http.StatusConflict, "replica_missing", "millrace stream describe names the nodes that have one"},
	{catalog.ErrReplicaExists, http.StatusConflict, "replica_exists", "the replica already exists; millrace replica list STREAM lists them"},
	{catalog.ErrVHostExists, http.StatusConflict, "vhost_exists", ""},
	{catalog.ErrVHostMissing, http.StatusNotFound, "vhost_missing", "see millrace vhost list"},
	{catalog.ErrPolicyMissing, http.StatusNotFound, "policy_missing", "see millrace policy list; an operator policy needs --operator"},
	{catalog.ErrShortens, http.StatusPreconditionFailed, Shortens, "shorten_retention accepts the shorter retention"},
	{ErrSource, http.StatusServiceUnavailable, "source_unreadable", "check the source's addresses, certificate, http.hosts and login; its user needs the tag administrator, and on RabbitMQ the read permission"},
	{ErrNoBucket, http.StatusNotFound, "no_bucket", "see millrace bucket status, and the settings bucket.url and bucket.streams"},
	{segstore.ErrHistory, http.StatusServiceUnavailable, "history_unreadable", "see millrace status and millrace bucket check"},
	{ErrBucket, http.StatusServiceUnavailable, "bucket_failed", "see millrace bucket check, and then run the command again"},
	{catalog.ErrFeedExists, http.StatusConflict, "feed_exists", "choose another name, or delete the feed first; its mirrors then wait for the next one"},
	{catalog.ErrFeedMissing, http.StatusNotFound, "feed_missing", "see millrace mirror list"},
	{catalog.ErrNoMirror, http.StatusConflict, "no_mirror", "see millrace mirror status"},
	{replication.ErrMirror, http.StatusConflict, "mirror", "publish to its source, or use millrace mirror promote"},
	{catalog.ErrStandby, http.StatusConflict, "standby", ""},
	{catalog.ErrMoved, http.StatusConflict, "moved", ""},
	{catalog.ErrUserExists, http.StatusConflict, "user_exists", "millrace user passwd and millrace user tags change a user"},
	{catalog.ErrUserMissing, http.StatusNotFound, "user_missing", "see millrace user list"},
	{errNoReplica, http.StatusNotFound, "no_replica", ""},
	{errElsewhere, http.StatusConflict, "elsewhere", "ask again; the stream's leader has just changed"},
	{ErrNoSegment, http.StatusNotFound, "no_segment", "see millrace segment list STREAM"},
	{errNoReference, http.StatusNotFound, referenceMissing, "see millrace tracking list STREAM"},
	{errReferenceTaken, http.StatusConflict, "reference_exists", "repeat the request with overwrite"},
	{replication.ErrReferenceInUse, http.StatusConflict, "reference_in_use", "close the publisher first"},
	{errNothingRead, http.StatusConflict, StreamEmpty, "give an offset, or wait until the stream has messages"},
	{catalog.ErrGroupMissing, http.StatusNotFound, "group_missing", "see millrace consumer groups"},
	{ErrBadQuery, http.StatusBadRequest, "bad_argument", "see /api/v1/openapi.yaml"},
	{errStranded, http.StatusServiceUnavailable, "not_led", "start the nodes that are down; millrace status says what to do if they are lost"},
	{ErrNotLed, http.StatusServiceUnavailable, "not_led", tryAfterElection},
	{cluster.ErrNoLeader, http.StatusServiceUnavailable, "not_led", tryAfterElection},
	{errNotReady, http.StatusServiceUnavailable, NotReady, "ask again in a moment, or another node; the node's log tells more; if most nodes are lost for good, see millrace cluster recover --help"},
	{errUsageUnknown, http.StatusConflict, "usage_unknown", "try again when all nodes in millrace cluster members are up, or delete single offsets with millrace tracking delete"},
	{ErrSilent, http.StatusGatewayTimeout, "node_silent", "see millrace cluster members; another replica of the stream answers with --node"},
	{hosting.ErrNoPeer, http.StatusPreconditionFailed, "no_peer", "millrace segment verify STREAM names what is damaged; everything else can still be read"},
	{ErrNoConnection, http.StatusNotFound, "no_connection", "see millrace connection list"},
	{errManyConnections, http.StatusConflict, "many_connections", "name the node (--node, ?node=)"},
	{errNotAccepted, http.StatusPreconditionFailed, NotAccepted, "remove the cause, or add the finding's kind to the parameter accept"},
	{catalog.ErrUnsafe, http.StatusPreconditionFailed, "unsafe", ""},
	{catalog.ErrOldMember, http.StatusConflict, "old_member", "millrace cluster members -o wide shows the version of each node"},
	{catalog.ErrNodeMissing, http.StatusNotFound, "node_missing", "see millrace cluster members"},
	{catalog.ErrNodeInUse, http.StatusConflict, "node_in_use", "see millrace cluster members"},
	{cluster.ErrOtherCluster, http.StatusConflict, "other_cluster", tryEmptyDirectory},
	{cluster.ErrTwin, http.StatusConflict, "other_cluster", tryEmptyDirectory},
	{replication.ErrUnconfirmed, http.StatusServiceUnavailable, "unavailable", "see millrace status; most of the stream's replicas and most of the metadata's voters must answer"},
	{cluster.ErrUnavailable, http.StatusServiceUnavailable, "unavailable", "see millrace cluster members; a quorum of the metadata's voters must answer"},
	{catalog.ErrLimit, http.StatusTooManyRequests, "limit", ""},
	{replication.ErrNotLeader, http.StatusServiceUnavailable, "not_led", tryAfterElection},
	{replication.ErrUnavailable, http.StatusServiceUnavailable, "not_led", tryAfterElection},
	{replication.ErrTrackingUnknown, http.StatusServiceUnavailable, "not_led", tryAfterElection},
	{replication.ErrClosed, http.StatusServiceUnavailable, "not_led", tryAfterElection},
	{os.ErrDeadlineExceeded, http.StatusGatewayTimeout, "timeout", "ask again; the node may be electing or its disk slow"},
}

const referenceMissing = "reference_missing"

// FailureOf returns the HTTP status and the body for an error.
func FailureOf(err error) (int, Failure) {
	if remote, ok := errors.AsType[*peerError](err); ok {
		return remote.status, remote.failure
	}
	for _, row := range statuses {
		if errors.Is(err, row.err) {
			findings, _ := errors.AsType[notAccepted](err)
			return row.status, Failure{Code: row.code, Message: err.Error(), Try: row.try, Findings: findings, Cause: when(errors.Is(err, replication.ErrHandingOver), HandingOver)}
		}
	}
	return http.StatusInternalServerError, Failure{Code: "internal", Message: err.Error(), Try: "see the node's log"}
}

func writeFailure(w http.ResponseWriter, err error) {
	status, body := FailureOf(err)
	writeJSON(w, status, body)
}

func explainFailure(err error) (int, any) { return FailureOf(err) }

// ErrorText returns an error's message for a field of an answer, or "" for nil.
func ErrorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}
