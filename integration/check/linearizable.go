package check

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/millrace/millrace/integration/history"
)

// searchTimeout bounds one search of porcupine. A search that runs out of time fails.
var searchTimeout = 20 * time.Second

// step is an operation on a register. It takes effect at one moment between from and to.
type step struct {
	op       *history.Op
	from, to time.Duration
	needs    any  // the value that the register must have; nil for any
	sets     any  // its value afterwards; nil if it stays
	optional bool // the step may also have no effect
}

func (s step) apply(value any) (next []any) {
	if s.optional {
		next = append(next, value)
	}
	switch {
	case s.needs != nil && s.needs != value:
		return next
	case s.sets != nil:
		return append(next, s.sets)
	}
	return append(next, value)
}

// linearize reports a violation unless the steps have a valid order from one of the initial values.
func linearize(v *resultBuilder, what string, initial []any, steps []step) {
	model := (&porcupine.NondeterministicModel{
		Init: func() []any { return initial },
		Step: func(value, input, _ any) []any { return input.(step).apply(value) },
		DescribeOperation: func(input, _ any) string {
			op := input.(step).op
			return strings.TrimSuffix(fmt.Sprintf("%s on %s: %s %d", op.Kind, op.Node, op.Result, op.Value), " 0")
		},
	}).ToModel()
	var operations []porcupine.Operation
	var rows []time.Duration // the end of each row of the diagram
	for _, s := range steps {
		row := slices.IndexFunc(rows, func(end time.Duration) bool { return end < s.from })
		if row < 0 {
			row = len(rows)
			rows = append(rows, 0)
		}
		rows[row] = s.to
		operations = append(operations, porcupine.Operation{ClientId: row, Input: s, Call: int64(s.from), Return: int64(s.to)})
	}
	switch result, info := porcupine.CheckOperationsVerbose(model, operations, searchTimeout); result {
	case porcupine.Unknown:
		v.fail(ops{steps[0].op}, "porcupine could not decide within %v whether %s is linearizable", searchTimeout, what)
	case porcupine.Illegal:
		var page strings.Builder
		_ = porcupine.Visualize(model, info, &page) // the finding stands without its diagram
		v.fail(ops{firstStuck(steps, info)}, "%s is not linearizable", what).HTML = page.String()
	}
}

// firstStuck returns the earliest operation that the longest valid order leaves out.
func firstStuck(steps []step, info porcupine.LinearizationInfo) *history.Op {
	var longest []int
	for _, order := range info.PartialLinearizations()[0] {
		if len(order) > len(longest) {
			longest = order
		}
	}
	stuck := step{to: never}
	for i, s := range steps {
		if s.to <= stuck.to && !slices.Contains(longest, i) {
			stuck = s
		}
	}
	return stuck.op
}
