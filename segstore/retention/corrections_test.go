package retention

import (
	"encoding/hex"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

// restart returns a node that has loaded what k saved, and has read the clocks at a moment.
func restart(t *testing.T, k *Timekeeper, wall int64, c Clocks) *Timekeeper {
	t.Helper()
	saved, err := DecodeCorrections(k.ToSave().Encode())
	if err != nil {
		t.Fatal(err)
	}
	next := &Timekeeper{}
	next.Load(saved)
	next.Look(chunk.Timestamp(noon+wall), 0, c)
	return next
}

// wantGoes checks that a message expires between two readings of the monotonic clock, at an age limit of an
// hour.
func wantGoes(t *testing.T, k *Timekeeper, stamp, notBefore, by int64) {
	t.Helper()
	for monotonic, want := range map[int64]bool{notBefore: false, by: true} {
		if now, known := k.ForAge(hour, monotonic); !known || (int64(now)-noon-stamp > hour) != want {
			t.Errorf("after %s, the message counts as %s old (known: %v)", span(monotonic), span(int64(now)-noon-stamp), known)
		}
	}
}

func TestCorrections_outlastRestarts(t *testing.T) {
	agree := func(wall int64) Clocks { return Clocks{3, others(says(wall), says(wall))} }
	disputed := func() *Timekeeper { // writes a message at noon, by a clock that is a day behind
		k := &Timekeeper{}
		k.Look(noon, 0, Clocks{3, others(says(-day))})
		k.Wrote(k.Now(0), 0, false)
		return k
	}
	t.Run("the third node starts", func(t *testing.T) {
		k := disputed()
		k.Look(noon+minute, minute, Clocks{3, others(says(minute-day), says(minute))})
		wantGoes(t, k, -day, hour, hour+5*second)
		k = restart(t, restart(t, k, 2*minute, agree(2*minute)), 10*minute, agree(10*minute))
		wantGoes(t, k, -day, 50*minute, 50*minute+5*second)
	})
	t.Run("no node sees the clock corrected", func(t *testing.T) {
		wantGoes(t, restart(t, disputed(), 10*minute, agree(10*minute)), -day, 50*minute, 52*minute)
	})
	t.Run("another node hears of it", func(t *testing.T) {
		for _, c := range []Clocks{{}, agree(10 * minute)} {
			told := restart(t, disputed(), 10*minute, c).Told(noon+10*minute, 0)
			wantGoes(t, restart(t, &Timekeeper{}, 10*minute, Clocks{3, others(told, says(10*minute))}), -day, 50*minute, 52*minute)
		}
	})
	t.Run("all clocks were behind, and were set twice", func(t *testing.T) {
		k := restart(t, &Timekeeper{}, -2*day, agree(-2*day))
		k.Look(noon-day+minute, minute, agree(minute-day))
		k.Look(noon+2*minute, 2*minute, agree(2*minute))
		wantGoes(t, restart(t, k, 10*minute, agree(10*minute)), -2*day, 50*minute, 50*minute+5*second)
	})
	t.Run("a leader writes before it has read any clock", func(t *testing.T) {
		k := &Timekeeper{}
		k.Found(noon - day)
		k.Look(noon, 0, Clocks{Members: 3})
		k.Wrote(k.Now(0), 0, true)
		k.Look(noon+second, second, agree(second))
		wantGoes(t, k, -day, hour, hour+5*second)
	})
	t.Run("the time is found between a chunk's stamp and its write", func(t *testing.T) {
		k := restart(t, &Timekeeper{}, 0, agree(0))
		k.Wrote(noon-day, 0, true)
		wantGoes(t, k, -day, hour, hour+5*second)
	})
	t.Run("a clock that is years ahead holds nothing for years", func(t *testing.T) {
		k := restart(t, &Timekeeper{}, 0, Clocks{3, others(says(3000 * day))})
		k.Wrote(k.Now(0), 0, true)
		wantGoes(t, restart(t, k, 10*minute, agree(10*minute)), 0, 50*minute, hour+5*second)
	})
	t.Run("right clocks leave nothing to save", func(t *testing.T) {
		k := restart(t, &Timekeeper{}, 0, Clocks{3, others(says(0))})
		k.Wrote(k.Now(0), 0, true)
		k.Look(noon+second, second, agree(second))
		if saved := k.ToSave(); len(saved) > 0 {
			t.Errorf("it saves %v", saved)
		}
	})
}

// A leader restarts and writes before it has taken the time from another node. However little its guess is too
// low, the message does not expire early. That also holds while the time runs slow, after the clocks were set back.
func TestCorrections_coverASmallErrorOfAGuess(t *testing.T) {
	const age, restarted = 4 * second, 10 * second
	for _, set := range []int64{0, -2 * hour} {
		for low := int64(0); low <= 3*second; low += 100 {
			var keeper, leader Timekeeper
			var stamp chunk.Timestamp
			keeper.Look(noon, 0, Clocks{3, others(says(0), says(0))})
			for real := int64(second); real < restarted+age; real += 100 {
				wall := chunk.Timestamp(noon + real + set)
				keeper.Look(wall, real, Clocks{3, others(says(real + set))})
				if real < restarted {
					continue
				}
				monotonic := real - restarted
				if monotonic == 0 {
					leader.Look(wall, 0, Clocks{Members: 3})
					stamp = keeper.Now(real) - chunk.Timestamp(low)
					leader.Wrote(stamp, 0, true)
				}
				leader.Look(wall, monotonic, Clocks{3, others(keeper.Told(wall, real))})
				if now, known := leader.ForAge(age, monotonic); !known || now-stamp > age {
					t.Errorf("clocks set by %s, guess %s too low: after %s, the message counts as %s old (known: %v)",
						span(set), span(low), span(monotonic), span(int64(now-stamp)), known)
					break
				}
			}
		}
	}
}

// However many corrections come, the list stays short and keeps what each one keeps.
func TestCorrections_mergingLosesNone(t *testing.T) {
	rng := rand.New(rand.NewPCG(5, 6))
	var list, all Corrections
	for i := range int64(300) {
		c := Correction{Stamp: chunk.Timestamp(noon + i*hour - rng.Int64N(hour)), Until: i * hour}
		c.Floor = (c.Stamp - minute) * chunk.Timestamp(rng.IntN(2))
		list.add(c)
		all = append(all, c)
	}
	for moment := int64(0); moment < 300*hour; moment += 7 * minute {
		if got, want := list.earliest(moment, timeMax), all.earliest(moment, timeMax); got > want+ClockSlack || !list.Valid() {
			t.Fatalf("at %s, %d corrections give %d, want at most %d", span(moment), len(list), got, want)
		}
	}
}

func TestCorrections_bytes(t *testing.T) {
	const golden = "4d52434c4f434b31" + "0000000000000001" + "0000000000000002" + "fffffffffffffffd" + "423645bb"
	b := Corrections{{1, 2, -3}}.Encode()
	if hex.EncodeToString(b) != golden {
		t.Errorf("the bytes are %x", b)
	}
	damaged := [][]byte{append(slices.Clone(b), 0), Corrections{{2, 1, 0}}.Encode(), make(Corrections, CorrectionsMax+1).Encode()}
	for i := range b {
		flipped := slices.Clone(b)
		flipped[i] ^= 1
		damaged = append(damaged, flipped, b[:i])
	}
	for _, b := range damaged {
		if _, err := DecodeCorrections(b); !errors.Is(err, ErrCorrections) {
			t.Errorf("%x: %v", b, err)
		}
	}
}

func FuzzDecodeCorrections(f *testing.F) {
	f.Add(UnknownCorrections().Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if list, err := DecodeCorrections(b); err == nil && !slices.Equal(list.Encode(), b) {
			t.Errorf("%x gives %v", b, list)
		}
	})
}
