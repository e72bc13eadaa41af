package restoring

import (
	"reflect"
	"testing"
	"time"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/segstore/chunk"
)

func TestCoverageOf(t *testing.T) {
	exact := State{Time: time.UnixMilli(30), Complete: 100}
	inexact := State{Time: time.UnixMilli(30), Complete: 100, Inexact: true}
	for name, row := range map[string]struct {
		state State
		plans []*Plan
		want  Coverage
	}{
		"only definitions":              {exact, nil, Coverage{Complete: 100, Limiting: -1}},
		"a stream as far as those":      {exact, []*Plan{{Complete: 100}}, Coverage{Complete: 100, Limiting: -1}},
		"the slowest stream limits":     {exact, []*Plan{{Complete: 90}, {Complete: 80}, {Complete: 85}}, Coverage{Complete: 80, Limiting: 1}},
		"a halted stream does not":      {exact, []*Plan{{Complete: 10, Halt: "why", Deleted: true}}, Coverage{Complete: 100, Limiting: -1}},
		"nor does a deleted one":        {exact, []*Plan{{Complete: 90}, {Complete: 10, Deleted: true}}, Coverage{Complete: 90, Deleted: []int{1}}},
		"inexact definitions":           {inexact, []*Plan{{Complete: 100, Saved: 50}}, Coverage{ExactFrom: 30, Complete: 100, Limiting: -1}},
		"the newest inexact one":        {inexact, []*Plan{{Complete: 100, Saved: 50, Inexact: true}, {Complete: 100, Saved: 40, Inexact: true}}, Coverage{Inexact: []int{0, 1}, ExactFrom: 50, Complete: 100, Limiting: -1}},
		"exact definitions don't count": {exact, []*Plan{{Complete: 100, Saved: 20, Inexact: true}}, Coverage{Inexact: []int{0}, ExactFrom: 20, Complete: 100, Limiting: -1}},
	} {
		if got := CoverageOf(&row.state, row.plans); !reflect.DeepEqual(got, row.want) {
			t.Errorf("%s: got %+v, want %+v", name, got, row.want)
		}
	}
}

func TestCoverage_MayLack(t *testing.T) {
	for until, want := range map[chunk.Timestamp]bool{99: false, 100: false, 101: true, archive.Forever: false} {
		if got := (Coverage{Complete: 100}).MayLack(until); got != want {
			t.Errorf("until %d: got %t", until, got)
		}
	}
}
