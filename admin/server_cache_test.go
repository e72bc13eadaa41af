package admin

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestShared_isMadeOnceForAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s sharedValue[[]byte]
		made := 0
		compute := func() []byte {
			made++
			time.Sleep(time.Millisecond) // other callers arrive meanwhile
			return []byte{byte(made)}
		}
		get := func() []byte {
			s.refresh(compute)
			return s.newest()
		}
		got := make(chan *byte, 100)
		for range cap(got) {
			go func() { got <- &get()[0] }()
		}
		first := <-got
		for range cap(got) - 1 {
			if other := <-got; other != first {
				t.Fatal("the answer is in memory twice")
			}
		}
		if again := get(); &again[0] != first {
			t.Error("it is made anew at once")
		}
		time.Sleep(2 * sharedFor)
		if next := get(); made != 2 || next[0] != 2 {
			t.Errorf("made %d times, and the next answer is %d", made, next[0])
		}
	})
}
