package replication

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/segstore/vfs/vfstest"
	"github.com/millrace/millrace/tracking"
)

func kafkaName(id int) string { return tracking.KafkaProducerName(int64(id), 0, "orders", 0) }

// startKafkaProducers lets each producer from first up to end write one record and leave, so many at once.
func (f *fixture) startKafkaProducers(first, end, atOnce int) {
	f.t.Helper()
	for ; first < end; first += atOnce {
		sink := newCollector()
		for i := range atOnce {
			p := f.declare(kafkaName(first + i))
			f.replica.Publish(batchOf(p, sink, message{id: 1, body: "m"}))
			p.Close()
		}
		f.must(sink.wait(f.t, atOnce))
	}
}

// passBy lets a publisher write one message and leave.
func (f *fixture) passBy(name string, id uint64) {
	f.t.Helper()
	p := f.declare(name)
	f.publish(p, message{id: id, body: "m"})
	p.Close()
}

func newFixtureWithPublisherCap(t *testing.T, namesMax int) *fixture {
	f := newFixture(t, vfstest.NewMem(), "/data", func(f *fixture) { f.stream.Settings.Log.Caps.Publishers = namesMax })
	f.lead(1)
	return f
}

func TestKafkaProducers_evictNoStreamPublisher(t *testing.T) {
	const starts, publishers = 100_000, 4
	for _, namesMax := range []int{publishers, tracking.PublishersMaxDefault} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixtureWithPublisherCap(t, namesMax)
			for i := range publishers {
				f.passBy(fmt.Sprint("kafka-bridge-", i), 7)
			}
			f.startKafkaProducers(0, starts/2, 5000)
			f.lead(2)
			f.startKafkaProducers(starts/2, starts*3/4, 100)
			f.stop()
			f = f.on(f.fs)
			f.lead(3)
			f.startKafkaProducers(starts*3/4, starts, 100)

			for i := range publishers {
				f.wantSequence(fmt.Sprint("kafka-bridge-", i), 7)
			}
			f.wantSequence(kafkaName(0), 0)
			f.wantSequence(kafkaName(starts-1000), 1)
			stats := f.replica.Stats()
			if got := stats.Tracking; got.Publishers != publishers || got.PublishersEvicted > 0 {
				t.Errorf("the alerts would count Kafka's producers: %+v", got)
			}
			if stats.Rolls > 1 {
				t.Errorf("the starts have caused %d snapshots", stats.Rolls)
			}
		})
	}
}

// The producer is silent all the time, and has not reconnected yet when the next leader takes new names.
func TestKafkaProducers_keepTheirSequenceWhileConnected(t *testing.T) {
	for starts := 2000; starts < 3000; starts += 200 {
		synctest.Test(t, func(t *testing.T) {
			f := newFixtureWithPublisherCap(t, 4)
			f.publish(f.declare(kafkaName(-1)), message{id: 5, body: "m"})
			for i := range 10 {
				f.passBy(fmt.Sprint("p", i), 1)
			}
			f.startKafkaProducers(0, starts, 20)
			f.lead(2)
			f.startKafkaProducers(starts, starts+300, 20)
			f.wantSequence(kafkaName(-1), 5)
		})
	}
}

func TestKafkaProducers_leaveConnectedPublishersProtected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixtureWithPublisherCap(t, 8)
		f.publish(f.declare("connected"), message{id: 5, body: "m"})
		for i := range 40 {
			f.declare(kafkaName(i))
			f.passBy(fmt.Sprint("p", i), 1)
		}
		f.lead(2)
		f.wantSequence("connected", 5)
	})
}

func TestKafkaProducers_areForgottenApartFromPublishers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixtureWithPublisherCap(t, 100)
		f.passBy("p", 7)
		f.startKafkaProducers(0, 10, 1)
		f.declare(kafkaName(0))
		time.Sleep(redeclareWait * time.Millisecond)
		f.replica.ForgetIdlePublishers(2)
		f.replica.ForgetIdleKafkaProducers(2)
		f.wantChanged(nil)
		f.lead(2)
		f.wantSequence("p", 7)
		for id, want := range []uint64{1, 0, 0, 0, 0, 0, 0, 0, 1, 1} {
			f.wantSequence(kafkaName(id), want)
		}
		if got := f.replica.Stats().PublishersForgotten; got > 0 {
			t.Errorf("%d count as forgotten publishers", got)
		}
	})
}

func TestKafkaProducers_alwaysTakeOver(t *testing.T) {
	for _, duplicates := range []Duplicates{Takeover, Refuse, Share} {
		ps := &publishers{duplicates: duplicates}
		ps.begin(1)
		older, first := ps.declare(kafkaName(1))
		_, second := ps.declare(kafkaName(1))
		if err := errors.Join(first, second); err != nil || !older.isDisplaced() {
			t.Errorf("with setting %d, the older session stays: %v", duplicates, err)
		}
	}
}

func TestKafkaProducers_haveNoLateIDs(t *testing.T) {
	f := newFixtureWithPublisherCap(t, 100)
	p := f.declare(kafkaName(1))
	f.publish(p, message{id: 12, body: "m"}, message{id: 11, body: "m"})
	if got := f.node.config.Notices.Current(); len(got) > 0 {
		t.Errorf("the node reports %v", got)
	}
}

func TestKafkaProducers_aLaterEpochFencesEarlierOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixtureWithPublisherCap(t, tracking.PublishersMaxDefault)
		name := func(epoch int16) string { return tracking.KafkaProducerName(7, epoch, "orders", 0) }
		wantFenced := func(p *Publisher) {
			t.Helper()
			sink := newCollector()
			f.replica.Publish(batchOf(p, sink, message{id: 2, body: "late"}))
			if err := sink.wait(t, 1); !errors.Is(err, ErrReferenceInUse) {
				t.Errorf("a batch of %s gets %v", p.Reference(), err)
			}
		}
		old := f.declare(name(1))
		current := f.declare(name(0x1f))
		f.publish(old, message{id: 1, body: "m"}) // a declaration alone fences nothing
		f.publish(current, message{id: 1, body: "m"})
		wantFenced(old)
		f.passBy(tracking.KafkaProducerName(7, 0, "orders", 1), 1)
		f.passBy(tracking.KafkaProducerName(8, 0, "orders", 0), 1)

		f.lead(2)
		wantFenced(f.declare(name(1)))
		f.stop()
		f = f.on(f.fs)
		f.lead(3)
		wantFenced(f.declare(name(0x1e)))
		f.passBy(name(0x1f), 2)
		f.wantSequence(name(1), 1)
	})
}

func TestProducerEpochs_forgetWhatTheLogHasForgotten(t *testing.T) {
	var epochs producerEpochs
	state := tracking.New(tracking.Caps{}, 1)
	for id := range 10 * raisedProducersMin {
		epochs.refresh(1, state, false)
		epochs.raise(fmt.Sprint(id), 1)
		if epochs.refresh(1, state, true); epochs.latest[fmt.Sprint(id)] != 1 {
			t.Fatalf("producer %d is forgotten while its chunk is open", id)
		}
	}
	if len(epochs.latest) > raisedProducersMin {
		t.Errorf("the index has %d producers that the log lacks", len(epochs.latest))
	}
}
