package link

import (
	"fmt"

	"github.com/millrace/millrace/segstore/chunk"
)

// flow provides backpressure. It tracks, for each stream, the received bytes whose credit has not
// been returned to the peer. They never exceed one window plus one frame.
type flow struct {
	window int
	in     map[chunk.Incarnation]*inflow
	owing  []*inflow // streams with credit to return at the next tick
}

type inflow struct {
	stream  chunk.Incarnation
	waiting int // bytes delivered and not yet processed
	owed    int // bytes processed whose credit is not yet returned
	listed  bool
	taken   func(int) // made once, so that a frame costs no allocation
}

func (f *flow) init(window int) {
	f.window = window
	f.in = map[chunk.Incarnation]*inflow{}
}

// arrived counts a frame; one beyond the window is an ErrCredit.
func (f *flow) arrived(s chunk.Incarnation, n int, taken func(chunk.Incarnation) func(int)) (func(int), error) {
	in := f.in[s]
	if in == nil {
		in = &inflow{stream: s, taken: taken(s)}
		f.in[s] = in
	}
	if in.waiting+in.owed >= f.window {
		return nil, fmt.Errorf("stream %v, %d bytes not taken: %w", s, in.waiting, ErrCredit)
	}
	in.waiting += n
	return in.taken, nil
}

// taken counts processed bytes, and returns the credit to send to the peer now.
func (f *flow) taken(s chunk.Incarnation, n int) (give int) {
	in := f.in[s]
	if in == nil {
		return 0 // the link has broken
	}
	if n > in.waiting {
		panic(fmt.Sprintf("link: %d bytes of stream %v taken, %d had come", n, s, in.waiting))
	}
	in.waiting -= n
	in.owed += n
	if in.owed >= f.window/2 {
		give = in.owed
		in.owed = 0
		return give
	}
	if !in.listed {
		in.listed = true
		f.owing = append(f.owing, in)
	}
	return 0
}

// tick returns all owed credit, and forgets streams with nothing in flight.
func (f *flow) tick(give func(s chunk.Incarnation, n int)) {
	for _, in := range f.owing {
		in.listed = false
		if in.owed > 0 {
			give(in.stream, in.owed)
			in.owed = 0
		}
		if in.waiting == 0 {
			delete(f.in, in.stream)
		}
	}
	clear(f.owing)
	f.owing = f.owing[:0]
}
