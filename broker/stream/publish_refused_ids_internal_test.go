package stream

import (
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/wire"
)

// A publisher sends new ids and resends old ones at random, alone or in sub-batches, while its permission comes and goes.
func TestRefusedIDs_everyConfirmedIDIsStored(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		var refused refusedIDs
		var state pauseState
		var newest, sequence uint64
		stored := map[uint64]bool{}
		for range 500 {
			if random.IntN(20) == 0 {
				state = (state + 1) % 3
			}
			first := newest + 1 - random.Uint64N(2)*min(newest, random.Uint64N(30))
			ids := idRange{first: first, last: first + random.Uint64N(1+seed%5)}
			newest = max(newest, ids.last)
			isNew := ids.last > sequence
			allStored := true
			for id := ids.first; id <= ids.last; id++ {
				allStored = allStored && stored[id]
			}
			tooLate := !isNew && !allStored
			tooEarly := state == resuming && ids.first > sequence+1
			passes := refused.judge(ids, state) == wire.CodeOK
			mustFail := state == forbidden || tooLate || tooEarly
			mayFail := mustFail || !isNew && seed%5 > 0 // the node can't know which ids a sub-batch has stored
			if passes && mustFail || !passes && !mayFail {
				t.Fatalf("seed %d: in state %d, the ids %v after %d pass: %t", seed, state, ids, sequence, passes)
			}
			for id := ids.first; id <= ids.last && passes && isNew; id++ {
				stored[id] = true
				sequence = id
			}
		}
	}
}

func TestRefusedIDs_areBounded(t *testing.T) {
	var refused refusedIDs
	judge := func(id uint64, state pauseState) wire.ResponseCode {
		return refused.judge(idRange{first: id, last: id}, state)
	}
	var id uint64
	for pause := range 3 {
		first := id
		for range 3 * refusedRangesMax {
			judge(id, forbidden)
			id += 2
		}
		if len(refused.ranges) != refusedRangesMax {
			t.Fatalf("pause %d leaves %d ranges", pause, len(refused.ranges))
		}
		got := [...]wire.ResponseCode{judge(id, resuming), judge(id, permitted), judge(first, permitted), judge(id-2, permitted)}
		if got != [...]wire.ResponseCode{wire.CodeAccessRefused, wire.CodeOK, wire.CodePreconditionFailed, wire.CodePreconditionFailed} {
			t.Errorf("pause %d gives the codes %d", pause, got)
		}
		for _, what := range []string{"a later id", "its duplicate"} {
			if judge(id+1, permitted) != wire.CodeOK {
				t.Errorf("after pause %d, %s fails", pause, what)
			}
		}
		id += 2
	}
}

// On a super stream, a partition gets only some of a publisher's ids. A sub-batch may also mix resent messages with new
// ones. The node can't tell which ids it has then.
func TestRefusedIDs_withGapsEveryConfirmedIDIsStored(t *testing.T) {
	for seed := range uint64(400) {
		random := rand.New(rand.NewPCG(seed, 0))
		all := []uint64{random.Uint64N(3)}
		for len(all) < 3000 {
			all = append(all, all[len(all)-1]+1+random.Uint64N(2+seed%4)*random.Uint64N(2))
		}
		var refused refusedIDs
		var state pauseState
		var sent int
		var next uint64
		stored := map[uint64]bool{}
		for range 500 {
			if random.IntN(20) == 0 {
				state = (state + 1) % 3
			}
			from := sent - random.IntN(2)*min(sent, random.IntN(30))
			batch := all[from : from+1+random.IntN(1+int(seed%5))]
			sent = max(sent, from+len(batch))
			if from > 0 && random.IntN(4) == 0 {
				batch = append([]uint64{all[from-1-random.IntN(min(from, 5))]}, batch...)
			}
			last := batch[len(batch)-1]
			isNew := last >= next
			if refused.judge(idsOf(wire.Entry{PublishingID: last, Records: uint32(len(batch))}), state) != wire.CodeOK {
				if isNew && state == permitted {
					t.Fatalf("seed %d: the new ids %v fail after the pause", seed, batch)
				}
				continue
			}
			next = max(next, last+1)
			for _, id := range batch {
				if stored[id] = stored[id] || isNew; !stored[id] {
					t.Fatalf("seed %d: the ids %v are confirmed, but %d is not stored", seed, batch, id)
				}
			}
		}
	}
}
