package route

import (
	"errors"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication"
)

// clockedLeader answers commits as a leader whose name has last changed at a position.
type clockedLeader struct {
	Peers
	changedAt, now uint64
}

func (l *clockedLeader) Ask(_ string, _ Method, body []byte, _ time.Time, done func(Status, []byte, error)) error {
	known, _, err := decodeOrderedOffsetCommit(body)
	done(statusOf(err), offsetCommitReceipt{stored: known >= l.changedAt, position: l.now}.append(nil), nil)
	return nil
}

func TestCommit_namesTheLastPositionThatItsNodeKnows(t *testing.T) {
	leader := &clockedLeader{changedAt: 5, now: 9}
	p := &peer{caller: caller{leader, "n2", time.Second}}
	p.position.forget()
	want := func(why string, want error) {
		t.Helper()
		if err := p.commitOffsetInOrder(new(wait.Waiter), offsetCommitRequest{consumerName: "g"}); !errors.Is(err, want) {
			t.Fatalf("%s: %v", why, err)
		}
	}
	want("the first commit", replication.ErrOvertaken)
	want("its repetition", nil)
	p.position.forget()
	want("after a restart of the leader's node", replication.ErrOvertaken)
}
