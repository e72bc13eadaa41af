package position

import (
	"testing"

	"github.com/millrace/millrace/wire"
)

func TestPosition(t *testing.T) {
	for _, c := range []struct {
		what          string
		events        func(*Position)
		store, resume uint64 // store is 0 for nothing; the broker's position is 12
	}{
		{"no progress", func(*Position) {}, 0, 12},
		{"behind the broker", func(p *Position) { p.Handled(11) }, 10, 12},
		{"ahead of the broker", func(p *Position) { p.Handled(15) }, 14, 15},
		{"stored already", func(p *Position) { p.Handled(15); p.Store(0) }, 0, 15},
		{"skipped", func(p *Position) { p.Handled(15); p.Skipped(20); p.Skipped(18) }, 19, 20},
		{"skipped before a match", func(p *Position) { p.Skipped(20) }, 0, 12},
		{"rewound", func(p *Position) { p.Handled(15); p.Started(wire.FromOffset(3)) }, 0, 12},
	} {
		var p Position
		p.Started(wire.FromOffset(10))
		c.events(&p)
		store, _ := p.Store(1000)
		if from, isNew := p.Resume(12, true); store != c.store || from != wire.FromOffset(c.resume) || isNew {
			t.Errorf("%s: it stores %d, and resumes at %v", c.what, store, from)
		}
		if store > 0 && (p.Due(1099) || !p.Due(1100) || !p.Due(999)) {
			t.Errorf("%s: the next store is due at the wrong time", c.what)
		}
	}
}
