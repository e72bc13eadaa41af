package replication

import (
	"errors"
	"math"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
	"github.com/millrace/millrace/tracking"
)

// unknownBase stands for a confirmed batch that is not whole.
const unknownBase = -1

// sentBatch is an idempotent batch on its way.
type sentBatch struct {
	*Batch
	sink *collector
}

func (f *fixture) send(p *Publisher, sequence int32, count int, body string) sentBatch {
	messages := make([]message, count)
	for i := range messages {
		messages[i] = message{id: uint64(sequence) + uint64(i) + 1, body: body}
	}
	sink := newCollector()
	b := batchOf(p, sink, messages...)
	b.Idempotent = true
	f.replica.Publish(b)
	return sentBatch{Batch: b, sink: sink}
}

func (b sentBatch) want(t testing.TB, base int64, refusal error) {
	t.Helper()
	err := b.sink.wait(t, 1)
	got := int64(unknownBase)
	if err == nil && b.Whole {
		got = int64(b.BaseOffset)
	}
	if !errors.Is(err, refusal) || got != base || b.Unstored != (err != nil) {
		t.Errorf("ids from %d on: base %d, %v, unstored %t; want %d, %v", b.IDs[0], got, err, b.Unstored, base, refusal)
	}
}

func TestKafkaBatches_verdicts(t *testing.T) {
	for _, tt := range []struct {
		name     string
		before   int // batches of ten, each after a record of another publisher
		sequence int32
		count    int
		base     int64
		refusal  error
	}{
		{"the first", 0, 0, 3, 0, nil},
		{"the next", 6, 60, 3, 66, nil},
		{"the last again", 6, 50, 10, 56, nil},
		{"the fifth last again", 6, 10, 10, 12, nil},
		{"the sixth last again", 6, 0, 10, unknownBase, ErrSequenceReused},
		{"shorter than the remembered one", 2, 0, 9, unknownBase, ErrSequenceReused},
		{"longer than the last", 2, 10, 11, unknownBase, ErrSequenceReused},
		{"from the middle of one", 2, 5, 10, unknownBase, ErrSequenceReused},
		{"after a gap", 2, 21, 1, unknownBase, ErrSequenceGap},
		{"a first one above 0", 0, 1, 1, unknownBase, ErrProducerUnknown},
		{"a first one just before the wrap", 0, math.MaxInt32, 1, unknownBase, ErrProducerUnknown},
	} {
		for how, between := range map[string]func(*fixture) *fixture{
			"same leader": func(f *fixture) *fixture { return f },
			"new leader":  func(f *fixture) *fixture { f.lead(2); return f },
			"restart":     func(f *fixture) *fixture { f.stop(); f = f.on(f.fs); f.lead(2); return f },
		} {
			t.Run(tt.name+", "+how, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f := newFixture(t, vfstest.NewMem(), "data")
					f.lead(1)
					p := f.declare(kafkaName(1))
					var sent []sentBatch
					for i := range tt.before {
						f.replica.Publish(batchOf(f.declare(""), newCollector(), message{body: "other"}))
						sent = append(sent, f.send(p, int32(10*i), 10, "m"))
					}
					for i, b := range sent {
						b.want(t, int64(11*i+1), nil)
					}
					f = between(f)
					p = f.declare(kafkaName(1))
					f.send(p, tt.sequence, tt.count, "m").want(t, tt.base, tt.refusal)
					if tt.refusal != nil {
						f.send(p, int32(10*tt.before), 1, "m").want(t, int64(11*tt.before), nil)
					}
				})
			})
		}
	}
}

func TestKafkaBatches_resentWhileTheChunkIsOpen(t *testing.T) {
	f := newFixture(t, vfstest.NewFaulty(vfstest.NewMem()), "data")
	f.lead(1)
	p := f.declare(kafkaName(1))
	release := f.hangSyncs()
	sent := []sentBatch{f.send(p, 0, 3, "m"), f.send(p, 3, 2, "m"), f.send(p, 3, 2, "m")}
	f.inIteration(func() {})
	if ids := sent[2].sink.ids(); len(ids) > 0 {
		t.Error("the duplicate is confirmed before its original is synced")
	}
	release()
	for i, base := range []int64{0, 3, 3} {
		sent[i].want(t, base, nil)
	}
}

// A log without batches, as after a restore or from release 0.9, goes by the sequences alone.
func TestKafkaBatches_thatTheLogDoesNotRemember(t *testing.T) {
	f := newFixtureWithPublisherCap(t, tracking.PublishersMaxDefault)
	p := f.declare(kafkaName(1))
	f.publish(p, message{id: math.MaxInt32, body: "m"})
	f.send(p, math.MaxInt32-1, 1, "m").want(t, unknownBase, nil)
	f.send(p, math.MaxInt32-1, 3, "m").want(t, unknownBase, nil) // its last record has the sequence 0 again
	f.send(p, 1, 2, "m").want(t, 3, nil)
	f.send(p, 1, 2, "m").want(t, 3, nil)
	f.send(p, math.MaxInt32-1, 3, "m").want(t, unknownBase, nil)
	f.wantSequence(kafkaName(1), math.MaxInt32+4)
}

func TestKafkaBatches_splitOnlyIfLargerThanAChunk(t *testing.T) {
	f := newFixtureWithPublisherCap(t, tracking.PublishersMaxDefault)
	p := f.declare(kafkaName(1))
	const many = 10 * firstChunkRecords
	f.send(p, 0, many, "m").want(t, 0, nil)
	if chunks := f.replica.Stats().Chunks; chunks != 1 {
		t.Errorf("a small batch of many records has %d chunks", chunks)
	}
	large := strings.Repeat("m", chunk.DataLengthTarget/3)
	sent := []sentBatch{f.send(p, many, 1, "m"), f.send(p, many+1, 7, large), f.send(p, many+8, 1, "m")}
	for i, base := range []int64{many, many + 1, many + 8} {
		sent[i].want(t, base, nil)
	}
	f.lead(2)
	p = f.declare(kafkaName(1))
	f.send(p, 0, many, "m").want(t, 0, nil)
	f.send(p, many+1, 7, large).want(t, many+1, nil)
	f.send(p, many+8, 1, "m").want(t, many+8, nil)
}

func TestKafkaBatches_firstOfAnEpochAboveZero(t *testing.T) {
	f := newFixtureWithPublisherCap(t, tracking.PublishersMaxDefault)
	at := func(epoch int16) *Publisher { return f.declare(tracking.KafkaProducerName(7, epoch, "t", 0)) }
	f.send(at(3), 5, 1, "m").want(t, unknownBase, ErrProducerUnknown)
	f.send(at(0), 0, 1, "m").want(t, 0, nil) // the refused batch has fenced nothing
	f.send(at(100), 5, 1, "m").want(t, unknownBase, ErrSequenceGap)
	f.send(at(2), 0, 1, "m").want(t, 1, nil)
	f.lead(2)
	f.send(at(3), 5, 1, "m").want(t, unknownBase, ErrSequenceGap)
}

// The deposed leader lacks the batch that its successor has stored.
func TestKafkaBatches_aDeposedLeaderReportsNoGap(t *testing.T) {
	c := newCluster(t)
	old := c.lead(1, "n1", "n2", "n3")
	p := old.declare(kafkaName(1))
	old.send(p, 0, 10, "m").want(t, 0, nil)
	c.agree(old, "n2", "n3")
	c.link("n1", false)
	next := c.lead(2, "n2", "n3")
	next.send(next.declare(kafkaName(1)), 10, 10, "m").want(t, 10, nil)
	late := old.send(p, 20, 10, "m")
	old.inIteration(func() {})
	c.link("n1", true)
	late.want(t, unknownBase, ErrNotLeader)
}

func TestKafkaBatches_ofAConnectedProducerOutliveTheCap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixtureWithPublisherCap(t, 4)
		p := f.declare(tracking.KafkaProducerName(math.MaxInt64, 0, "t", 0)) // last in each trailer
		f.send(p, 0, 10, "m").want(t, 0, nil)
		f.startKafkaProducers(0, 5000, 1000)
		f.lead(2)
		f.send(f.declare(p.Reference()), 0, 10, "m").want(t, 0, nil)
	})
}

// Its bytes would otherwise count as unconfirmed until the quorum returns.
func TestKafkaBatches_aStuckLeaderFailsARefusedOne(t *testing.T) {
	c := newCluster(t)
	l := c.lead(1, "n1", "n2", "n3")
	p := l.declare(kafkaName(1))
	l.send(p, 0, 10, "m").want(t, 0, nil)
	c.link("n2", false)
	c.link("n3", false)
	gap := l.send(p, 30, 10, "m")
	l.inIteration(func() {})
	l.node.GiveUp([]chunk.Incarnation{streamUnderTest})
	gap.want(t, unknownBase, ErrStuck)
	c.link("n2", true)
	l.wantSequence(kafkaName(1), 10) // follows the checks that the batch has waited for
	if answers := len(gap.sink.errs); answers != 1 {
		t.Errorf("the batch has %d answers", answers)
	}
}
