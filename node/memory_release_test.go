package node

import (
	"runtime"
	"slices"
	"sync"
	"testing"
)

func TestWatch_due(t *testing.T) {
	const mb = 1 << 20
	// Each letter is one idleInterval. ClientBytes is the traffic of that interval here.
	samples := map[rune]idleSample{
		'_': {HeldBytes: 10 * mb},
		'.': {HeldBytes: 100 * mb},
		't': {HeldBytes: 150 * mb, ClientBytes: mb, AppendedBytes: 6 * mb, Connections: 5},
		'G': {HeldBytes: 300 * mb},
		'L': {HeldBytes: 100 * mb, ClientBytes: 500 * mb},
		'F': {HeldBytes: 100 * mb, AppendedBytes: 32 * mb},
		'c': {HeldBytes: 100 * mb, Connections: 2000},
		's': {HeldBytes: 100 * mb, Streams: 2000},
	}
	for _, c := range []struct {
		name, script string
		want         []int
	}{
		{"a small node", "L______", nil},
		{"load from clients", "LLLLLL", nil},
		{"load on a follower", "FFFFFF", nil},
		{"short pauses", "L..L..L", nil},
		{"once after each load", "L.......L....", []int{3, 11}},
		{"a trickle after a load", "Ltttttttt...", []int{3}},
		{"growth without traffic", "......G", []int{2, 6}},
		{"connections leave", "ccc.......", []int{2, 5}},
		{"streams are deleted", "ssssss.....", []int{2, 6}},
	} {
		var w idleWatch
		var got []int
		var total uint64
		for i, letter := range c.script {
			s := samples[letter]
			total += s.ClientBytes
			s.ClientBytes = total
			if w.Due(s) {
				got = append(got, i)
				w.released(100 * mb)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: released at %v, want %v", c.name, got, c.want)
		}
	}
}

func TestWatch_releaseReturnsPooledBuffers(t *testing.T) {
	const pooled = 128 << 20
	new(idleWatch).Release()
	before := heldBytes()
	var pool sync.Pool
	pool.Put(new([pooled]byte))
	new(idleWatch).Release()
	if held := heldBytes(); held > before+pooled/2 {
		t.Errorf("the process held %d bytes before, and now holds %d", before, held)
	}
	runtime.KeepAlive(&pool)
}
