package protocol

import "testing"

// ackTail is a follower's ack of the leader's last chunk.
func (d *stepper) ackTail(from NodeID, noReaders bool) Input {
	return d.say(from, Message{Kind: MsgAck, LSN: d.r.Tail().LSN, NoReaders: noReaders})
}

// commitNext lets time pass, and commits a chunk by the acks of both followers. Only b has readers.
func (d *stepper) commitNext(after Tick, want string) {
	d.t.Helper()
	d.now += after
	d.step(d.next(100))
	d.step(d.ackTail("c", true))
	d.want(d.ackTail("b", false), want)
}

// withWaitingCommit returns a busy leader that has not told c its last commit.
func withWaitingCommit(t *testing.T) *stepper {
	d, _ := leading(t, Limits{}, threeVoters)
	d.now = 100
	for range 5 {
		d.commitNext(1, "commit commit>b commit>c")
	}
	d.commitNext(1, "commit commit>b")
	return d
}

// TestLeader_letsACommitWait is B8.
func TestLeader_letsACommitWait(t *testing.T) {
	t.Run("the next chunk carries it", func(t *testing.T) {
		d := withWaitingCommit(t)
		commit, _ := d.r.Commit()
		if got := d.want(d.next(100), "write chunk>b chunk>c")[2].Message.Commit; got != commit {
			t.Errorf("the chunk carries the commit %d, want %d", got, commit)
		}
		if at, ok := d.r.Deadline(); ok {
			t.Errorf("a deadline remains at %d", at)
		}
	})
	t.Run("without a chunk it leaves after 5 ms", func(t *testing.T) {
		d := withWaitingCommit(t)
		if at, _ := d.r.Deadline(); at != d.now+5 {
			t.Fatalf("the deadline is %d at %d", at, d.now)
		}
		d.now += 5
		if d.want(Input{Kind: InTick}, "commit>c")[0].Unhurried {
			t.Error("the commit may wait a second time")
		}
	})
	t.Run("a reader ends the wait", func(t *testing.T) {
		d := withWaitingCommit(t)
		d.want(d.ackTail("c", false), "commit>c")
	})
	t.Run("on a quiet stream it may wait in the link", func(t *testing.T) {
		d, _ := leading(t, Limits{}, threeVoters)
		d.now = 100
		d.step(d.next(100))
		d.step(d.ackTail("c", true))
		if out := d.want(d.ackTail("b", false), "commit commit>b commit>c"); out[1].Unhurried || !out[2].Unhurried {
			t.Errorf("unhurried with readers: %v; without: %v", out[1].Unhurried, out[2].Unhurried)
		}
	})
	t.Run("after a pause no commit waits for a chunk", func(t *testing.T) {
		withWaitingCommit(t).commitNext(5, "commit commit>b commit>c")
	})
}
