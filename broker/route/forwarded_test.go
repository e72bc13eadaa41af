package route

import (
	"testing"
	"time"

	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
)

// TestAlarmQueue_givesUpInTime: the queue drops batches that the other node has given up, because
// that node has regained their credit. So a long alarm does not fill the memory.
func TestAlarmQueue_givesUpInTime(t *testing.T) {
	held := func() bool { return true }
	start := time.Now()
	var q alarmQueue
	var answers []Status
	p := new(localPublisher)
	for second := range 600 {
		now := start.Add(time.Duration(second) * time.Second)
		q.add(forwardedBatch{
			publisher: p, batch: new(replication.Batch), until: now.Add(publishTimeout),
			reply: func(s Status, _ []byte) { answers = append(answers, s) },
		}, now, held)
	}
	if n, most := len(q.batches), int(publishTimeout/time.Second)+1; n != most {
		t.Errorf("%d batches wait, want %d", n, most)
	}
	if len(answers)+len(q.batches) != 600 {
		t.Errorf("%d answers to 600 batches of which %d wait", len(answers), len(q.batches))
	}
	for _, s := range answers {
		if s != statusPublisher {
			t.Fatalf("a batch that was given up is answered %d", s)
		}
	}
}

// takingReplica takes every batch, and never answers.
type takingReplica struct {
	Replica
	taken [][]uint64
}

func (r *takingReplica) Publish(b *replication.Batch) { r.taken = append(r.taken, b.IDs) }

// TestAlarmQueue_givesUpWhatIsBehind: where a batch was given up and a later one of
// the publisher stored, the first would count as a duplicate when it is sent again.
func TestAlarmQueue_givesUpWhatIsBehind(t *testing.T) {
	alarm := true
	held := func() bool { return alarm }
	start := time.Now()
	replica := new(takingReplica)
	p, other := &localPublisher{replica: replica}, &localPublisher{replica: replica}
	var q alarmQueue
	answers := map[uint64]Status{}
	add := func(p *localPublisher, id uint64, after time.Duration) {
		now := start.Add(after)
		q.add(forwardedBatch{
			publisher: p, batch: &replication.Batch{IDs: []uint64{id}}, until: now.Add(publishTimeout),
			reply: func(s Status, _ []byte) { answers[id] = s },
		}, now, held)
	}
	add(p, 1, 0)
	add(p, 2, publishTimeout/2)
	add(other, 3, publishTimeout/2)
	alarm = false
	q.publish(start.Add(publishTimeout+time.Second), held)
	add(p, 4, publishTimeout+2*time.Second)
	if len(replica.taken) != 1 || replica.taken[0][0] != 3 {
		t.Errorf("taken %v, want 3 alone", replica.taken)
	}
	for _, id := range []uint64{1, 2, 4} {
		if answers[id] != statusPublisher {
			t.Errorf("batch %d is answered %d", id, answers[id])
		}
	}
}

func TestPublishAnswer(t *testing.T) {
	whole := &replication.Batch{Whole: true, BaseOffset: 258, Stored: 77}
	for name, c := range map[string]struct {
		body            []byte
		whole, unstored bool
		stored          chunk.Timestamp
	}{
		"confirmed":        {body: publishAnswer(whole, nil, false), whole: true},
		"with its time":    {body: publishAnswer(whole, nil, true), whole: true, stored: 77},
		"its bytes":        {body: []byte{0, 0, 0, 0, 0, 0, 1, 2}, whole: true},
		"with a duplicate": {body: publishAnswer(&replication.Batch{BaseOffset: 258}, nil, false)},
		"failed":           {body: publishAnswer(whole, ErrUnavailable, false)},
		"unstored":         {body: publishAnswer(&replication.Batch{Unstored: true}, ErrUnavailable, false), unstored: true},
		"too short":        {body: make([]byte, 7)},
		"too long":         {body: make([]byte, 9)},
	} {
		var b replication.Batch
		readPublishAnswer(&b, c.body)
		misplaced := b.Whole && (b.BaseOffset != 258 || b.Stored != c.stored)
		if misplaced || b.Whole != c.whole || b.Unstored != c.unstored {
			t.Errorf("%s: %+v", name, b)
		}
	}
}
