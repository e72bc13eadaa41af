package plan

// Package retention imports this one, so the test of both is outside it.
var (
	RandomInput = randomInput
	CarryOut    = (*CompactInput).carryOut
)
