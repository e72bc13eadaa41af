package segstore

import (
	"flag"
	"math/rand/v2"
)

// The exhaustive tests take a seeded sample of their cases, unless Exhaustive is set.
var (
	Exhaustive = flag.Bool("exhaustive", false, "take all cases and all short scripts, not a sample")
	sampleSeed = flag.Uint64("sample.seed", 1, "picks the sample of the exhaustive tests")
)

// SampleEach returns how many cases one sampled case stands for.
func SampleEach() int {
	if *Exhaustive {
		return 1
	}
	return 4
}

// Sampled reports whether the sample has case n. It has one random case of each SampleEach
// consecutive ones, so no seed skips a long range.
func Sampled(n int) bool {
	each := SampleEach()
	return rand.New(rand.NewPCG(*sampleSeed, uint64(n/each))).IntN(each) == n%each
}

// Sample returns the sampled cases of a list.
func Sample[T any](all []T) (some []T) {
	for n, c := range all {
		if Sampled(n) {
			some = append(some, c)
		}
	}
	return some
}
