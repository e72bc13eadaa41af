package overtake

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/scaletest"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// commit commits an offset as a Kafka group does, and waits for the answer. So each commit is a chunk of its own,
// which costs the most disk space.
func (s *stream) commit(name string, offset chunk.Offset, metadata string) {
	answered := false
	s.replica.CommitOffset(s.epoch, name, offset, metadata, func(err error) {
		answered = true
		if err != nil {
			s.t.Errorf("the commit of %d for %.20s: %v", offset, name, err)
		}
	})
	s.iterations.drain()
	for waited := 0; !answered && waited < 100; waited++ {
		s.run(time.Millisecond)
	}
	if !answered {
		s.t.Fatalf("the commit of %d for %.20s gets no answer", offset, name)
	}
}

// commitAll is storeAll for clients that wait for their answers, one after the other.
func (s *stream) commitAll(metadataBytes int) {
	s.rounds++
	for i, name := range s.names {
		s.stored[i] = chunk.Offset(s.rounds*10 + i%10)
		s.commit(name, s.stored[i], metadataOf(s.stored[i], metadataBytes))
	}
}

// metadataOf returns metadata that names its offset.
func metadataOf(offset chunk.Offset, length int) string {
	if length == 0 {
		return ""
	}
	text := fmt.Sprint(offset)
	return text + strings.Repeat(".", length-len(text))
}

// wantCommit asks for a name's offset and metadata.
func (s *stream) wantCommit(name string, offset chunk.Offset, metadataBytes int) {
	s.t.Helper()
	s.await(func() error {
		done := make(chan error, 1)
		s.replica.BeginQueryOffsetCommit(name, func(got tracking.StoredOffset, ok bool, err error) {
			if err == nil && (!ok || got.Offset != offset || got.Metadata != metadataOf(offset, metadataBytes)) {
				err = fmt.Errorf("state lost: %s has offset %d and %d bytes of metadata (%.12q), committed were %d and %d bytes (I35)",
					name, got.Offset, len(got.Metadata), got.Metadata, offset, metadataBytes)
			}
			done <- err
		})
		return <-done
	})
}

// TestOvertake_millionCommits: groups commit to a full stream of three replicas, and each commit is synced.
// One follower misses the middle half of them, and then catches up. The quick form has a fifth of the commits.
func TestOvertake_millionCommits(t *testing.T) {
	t.Parallel()
	const groups = 20
	rounds := scaletest.Pick(200_000, 1_000_000) / groups
	for _, metadataBytes := range []int{0, 200} {
		t.Run(fmt.Sprint("metadata_of_", metadataBytes), func(t *testing.T) {
			t.Parallel()
			begin := time.Now()
			w := newWorld(t, 0)
			s := w.addReplicated("orders", smallStream(), groups)
			for i := range s.names {
				s.names[i] += strings.Repeat("x", 200) // long names reach the bound sooner
			}
			s.fill(headlineMessages)
			late := s.followers[1]
			moves := []func(){late.leave, func() { late.catchUp(s) }}
			due := rounds / 4
			for round := 0; round < rounds && !t.Failed(); round++ {
				// The worst moment for both moves is just before a compaction: the follower then holds its old offsets
				// beside the leader's new ones.
				if round >= due && s.replica.Stats().Log.TrackingBytes > s.worst.tracking/100*99 {
					moves[0]()
					moves = moves[1:]
					due += rounds / 2
				}
				s.commitAll(metadataBytes)
				s.run(10 * time.Millisecond)
				if round%10 == 0 {
					s.sampledEverywhere()
				}
			}
			if len(moves) > 0 {
				t.Fatalf("the follower has %d moves left", len(moves))
			}
			s.run(time.Second)
			s.sampledEverywhere()
			for _, r := range s.replicas() {
				r.sent = s.sent
				r.confirmed = s.confirmed
				if first := r.verify(); first != 0 || r.count() != headlineMessages {
					t.Errorf("%s: read %d of %d messages, from offset %d on (I21)", r.id, r.count(), headlineMessages, first)
				}
				for i, name := range s.names {
					r.wantCommit(name, s.stored[i], metadataBytes)
				}
				// The bound follows the largest snapshot, so it must not grow with the commits either.
				if most := int64(9*groups*(300+metadataBytes) + 4<<20); r.worst.bound > most {
					t.Errorf("%s: the bound has grown to %d bytes, want at most %d (I22)", r.id, r.worst.bound, most)
				}
				t.Logf("FIGURE overtake %d commits with %d bytes of metadata in %s, %s: %s",
					rounds*groups, metadataBytes, time.Since(begin).Round(100*time.Millisecond), r.id, r)
			}
			st := s.replica.Stats()
			if written := st.Log.TrackingBytes + st.Log.Compaction.BytesDropped; st.Controls < uint64(rounds*groups) || written < smallStream().RetainBytes {
				t.Errorf("too little happened: %d chunks with %d bytes would not have pushed out all messages", st.Controls, written)
			}
		})
	}
}

// catchUp brings a follower back, and looks at its disk after every iteration until it has the leader's log.
func (s *stream) catchUp(leader *stream) {
	s.t.Helper()
	want, _ := leader.replica.Committed()
	s.comeBack()
	for until := s.elapsed() + time.Minute; s.elapsed() < until; {
		if r := s.iterations.pop(); r == nil {
			s.clock.fire(s.clock.Now().Add(time.Millisecond))
		} else if r.Iterate() {
			s.iterations.Ready(r)
		}
		s.sampled()
		s.clock.fire(s.clock.Now()) // compaction runs on a timer, beside the iterations
		if got, _ := s.replica.Committed(); got >= want {
			return
		}
	}
	s.t.Fatalf("%s does not catch up", s.id)
}

func (s *stream) sampledEverywhere() {
	s.t.Helper()
	for _, r := range s.replicas() {
		r.sampled()
	}
}

// TestOvertake_largeCommitsAtTheCap: a few groups commit 4 KiB of metadata, while 10,000 other names store and new
// ones keep coming. Half of the groups commit only once, so only the leader's polls save them from the cap (F10).
func TestOvertake_largeCommitsAtTheCap(t *testing.T) {
	t.Parallel()
	const groups, newNames = 20, 2000
	w := newWorld(t, 0)
	s := w.add("orders", smallStream(), tracking.OffsetsMaxDefault)
	s.fill(headlineMessages)
	committed := make([]chunk.Offset, groups)
	for i := range committed {
		w.inUse = append(w.inUse, fmt.Sprint("group-", i))
		committed[i] = 1
		s.commit(w.inUse[i], committed[i], metadataOf(committed[i], tracking.MetadataLengthMax))
	}
	var evicted uint64
	for round := range scaletest.Pick(6, 60) {
		for i := range newNames {
			s.names[(round*newNames+i)%len(s.names)] = fmt.Sprintf("consumer-%d-%d", round, i)
		}
		s.storeAll()
		for range 30 {
			for i := range groups / 2 {
				committed[i]++
				s.commit(w.inUse[i], committed[i], metadataOf(committed[i], tracking.MetadataLengthMax))
			}
			s.run(2 * time.Second)
			s.sampled()
		}
		log, _ := s.replica.Inspect()
		evicted = max(evicted, log.Tracking().Stats().OffsetsEvicted)
		switch round % 6 {
		case 1:
			s.lead()
		case 3:
			w.powerOff()
		case 5:
			w.restart()
		}
		if round%3 == 2 { // a query protects its name too, so most rounds have none
			for i, name := range w.inUse {
				s.wantCommit(name, committed[i], tracking.MetadataLengthMax)
			}
		}
	}
	if first := s.verify(); first != 0 || s.count() != headlineMessages {
		t.Errorf("read %d of %d messages, from offset %d on (I21)", s.count(), headlineMessages, first)
	}
	if evicted < newNames {
		t.Errorf("too little happened: the cap has evicted %d names", evicted)
	}
	t.Logf("FIGURE overtake commits of 4 KiB at the cap, %s: %s", w.elapsed(), s)
}
