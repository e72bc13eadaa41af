package ring

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// TestQueue does the same to a Queue and to a slice. The queue grows and wraps around many times.
func TestQueue(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var q Queue[int]
	var want []int
	for step := 1; step <= 20_000; step++ {
		switch n := random.IntN(100); {
		case n < 56:
			q.Push(step)
			want = append(want, step)
		case n < 85 && len(want) > 0:
			if got := q.Pop(); got != want[0] {
				t.Fatalf("step %d: Pop gives %d, want %d", step, got, want[0])
			}
			want = want[1:]
		case n < 95 && len(want) > 0:
			last := len(want) - 1
			if got := q.PopLast(); got != want[last] {
				t.Fatalf("step %d: PopLast gives %d, want %d", step, got, want[last])
			}
			want = want[:last]
		case n < 97:
			third := func(item int) bool { return item%3 == 0 }
			q.DeleteFunc(third)
			want = slices.DeleteFunc(want, third)
		case n < 98:
			q.Clear()
			want = nil
		default:
			q.Release()
			if len(want) == 0 && q.Cap() > 0 {
				t.Fatalf("step %d: an empty queue keeps its memory", step)
			}
		}
		slots := make([]int, q.Cap())
		for i := range slots {
			slots[i] = *q.At(i)
		}
		if !slices.Equal(slots[:q.Len()], want) || slices.ContainsFunc(slots[q.Len():], func(item int) bool { return item != 0 }) {
			t.Fatalf("step %d: the slots hold %v, want %v and zeros", step, slots, want)
		}
	}
}

func TestQueue_allocatesOnlyToGrow(t *testing.T) {
	var q Queue[int]
	fillAndClear := func() {
		for i := range 100 {
			q.Push(i)
		}
		q.Clear()
	}
	if n := testing.AllocsPerRun(10, fillAndClear); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
