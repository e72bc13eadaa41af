package metaraft

import (
	"errors"

	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/cluster/catalog"
)

// All errors that keep their meaning between nodes are defined here, beside their codes.
var (
	// ErrUnavailable reports that there was no raft leader in time, or that the outcome of a
	// change is unknown. It is safe to try again.
	ErrUnavailable = errors.New("cluster metadata is not available")
	// ErrNoLeader reports that a stream can't get a leader now. The text says why.
	ErrNoLeader = errors.New("stream has no leader")
	// ErrStopped reports that the node is stopping.
	ErrStopped = errors.New("cluster is stopped")
	// ErrFailed reports that the node can take no further part in the metadata until it
	// restarts. View can still be read.
	ErrFailed = errors.New("cluster metadata failed")
	// ErrDisk accompanies ErrFailed if the store can't be written or its file is gone.
	ErrDisk = errors.New("its disk has failed")
	// ErrRemoved reports that the node is no longer a member.
	ErrRemoved = errors.New("node was removed from the cluster")
	// ErrTwin reports that another process runs under the node's name.
	ErrTwin = errors.New("another node of this name is running")
	// ErrOtherCluster reports that the node belongs to another cluster.
	ErrOtherCluster = errors.New("node belongs to another cluster")
	// ErrOldCopy reports an old copy of a data directory that can't rejoin its cluster by itself.
	ErrOldCopy = errors.New("the data directory is an old copy")
	// ErrNotLeader makes a Call try again at the current leader.
	ErrNotLeader = errors.New("this node does not lead the metadata")
)

// Failure is an error as it travels between nodes: a refusal of the catalog, or a code with
// a text.
type Failure struct {
	Refusal *catalog.Refusal `json:"refusal,omitempty"`
	Code    string           `json:"code,omitempty"`
	Text    string           `json:"text,omitempty"`
}

// failureCodes is ordered. An error that wraps several of these gets the first code, so that
// a cause wins over the timeout that it led to.
var failureCodes = []struct {
	code string
	is   error
}{
	{"removed", ErrRemoved}, {"twin", ErrTwin}, {"other-cluster", ErrOtherCluster}, {"unsafe", catalog.ErrUnsafe},
	{"node-missing", catalog.ErrNodeMissing}, {"no-leader", ErrNoLeader}, {"unavailable", ErrUnavailable},
	{"stopped", ErrStopped}, {"failed", ErrFailed},
}

// remoteError is an error that came from another node.
type remoteError struct {
	is   error // nil if this node does not know the code
	text string
}

func (e *remoteError) Error() string { return e.text }
func (e *remoteError) Unwrap() error { return e.is }

// FailureOf converts an error for another node.
func FailureOf(err error) Failure {
	var r *catalog.Refusal
	if errors.As(err, &r) {
		return Failure{Refusal: r}
	}
	for _, row := range failureCodes {
		if errors.Is(err, row.is) {
			return Failure{Code: row.code, Text: err.Error()}
		}
	}
	return Failure{Text: err.Error()}
}

// Err converts f back to an error.
func (f Failure) Err() error {
	if f.Refusal != nil {
		return f.Refusal
	}
	known := &remoteError{text: f.Text}
	for _, row := range failureCodes {
		if row.code == f.Code {
			known.is = row.is
		}
	}
	return known
}

// IsRetriable tells whether a call failed only because leadership changed or raft was busy. The
// call may have taken effect all the same.
func IsRetriable(err error) bool {
	return errors.Is(err, ErrNotLeader) || errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrLeadershipLost) ||
		errors.Is(err, raft.ErrEnqueueTimeout) || errors.Is(err, raft.ErrLeadershipTransferInProgress) ||
		errors.Is(err, raft.ErrRaftShutdown) || errors.Is(err, raft.ErrAbortedByRestore)
}
