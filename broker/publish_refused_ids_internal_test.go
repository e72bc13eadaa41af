package broker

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
			if mustFail := state == forbidden || tooLate || tooEarly; passes == mustFail {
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
		got := [...]wire.ResponseCode{judge(id, resuming), judge(id, permitted), judge(first, permitted)}
		if got != [...]wire.ResponseCode{wire.CodeAccessRefused, wire.CodeOK, wire.CodePreconditionFailed} {
			t.Errorf("pause %d gives the codes %d", pause, got)
		}
		id += 2
	}
}
