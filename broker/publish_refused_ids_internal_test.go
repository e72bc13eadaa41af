package broker

import (
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/wire"
)

// A publisher sends new ids and resends old ones at random, while its permission comes and goes.
func TestRefusedIDs_everyConfirmedIDIsStored(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		var refused refusedIDs
		var state pauseState
		var sent []uint64
		var newest, sequence uint64
		stored := map[uint64]bool{}
		for range 500 {
			if random.IntN(20) == 0 {
				state = (state + 1) % 3
			}
			newest += 1 + seed%2*random.Uint64N(2)
			id := newest
			if len(sent) > 0 && random.IntN(2) == 0 {
				id = sent[len(sent)-1-random.IntN(min(len(sent), 15))]
				newest = sent[len(sent)-1]
			} else {
				sent = append(sent, id)
			}
			code := refused.judge(id, state)
			isNew := id > sequence
			isLost := !isNew && !stored[id]
			mustFail := state == forbidden || isLost
			mayWait := state == resuming && isNew
			if failed := code != wire.CodeOK; failed != mustFail && !mayWait {
				t.Fatalf("seed %d: id %d after %d gets code %d in state %d", seed, id, sequence, code, state)
			}
			if code == wire.CodeOK && isNew {
				sequence = id
				stored[id] = true
			}
		}
	}
}

func TestRefusedIDs_areBounded(t *testing.T) {
	var refused refusedIDs
	var id uint64
	for pause := range 3 {
		first := id
		for range 3 * refusedRangesMax {
			refused.judge(id, forbidden)
			id += 2
		}
		if len(refused.ranges) != refusedRangesMax {
			t.Fatalf("pause %d leaves %d ranges", pause, len(refused.ranges))
		}
		got := [...]wire.ResponseCode{refused.judge(id, resuming), refused.judge(id, permitted), refused.judge(first, permitted)}
		if got != [...]wire.ResponseCode{wire.CodeAccessRefused, wire.CodeOK, wire.CodePreconditionFailed} {
			t.Errorf("pause %d gives the codes %d", pause, got)
		}
		id += 2
	}
}
