package kafka

import (
	"time"

	"github.com/millrace/millrace/internal/wait"
)

const (
	// pacedBytes is the least size of an assignment that other changes of the metadata notice.
	pacedBytes = 128 << 10
	// pauseFactor leaves them three quarters of the time.
	pauseFactor = 3
	// pauseMax keeps a slow election from delaying the next assignment too.
	pauseMax = 500 * time.Millisecond
)

// assignmentPacer spaces a node's large assignments. They share the metadata's log with elections and new streams,
// which would otherwise always queue behind one while groups rebalance without end. A single rebalance is not delayed.
type assignmentPacer chan struct{}

func newAssignmentPacer() assignmentPacer {
	turn := make(assignmentPacer, 1)
	wait.Signal(turn)
	return turn
}

// run calls propose, which stores so many bytes, when it is its turn.
func (turn assignmentPacer) run(w *wait.Waiter, bytes int, propose func() error) error {
	if bytes < pacedBytes {
		return propose()
	}
	if _, err := wait.For(w, turn, nil); err != nil {
		return err
	}
	began := time.Now()
	err := propose()
	time.AfterFunc(min(pauseFactor*time.Since(began), pauseMax), func() { wait.Signal(turn) })
	return err
}
