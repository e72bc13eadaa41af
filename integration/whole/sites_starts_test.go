package whole

import (
	"flag"
	"testing"
)

var startsSeeds = flag.String("starts-seeds", "1..5", "the seeds of TestStarts")

// Deleted records stay deleted in each copy, and no copy hides those that a rewound worker needs.
func TestStarts(t *testing.T) {
	sum := runSeeds(t, "starts seed", *startsSeeds, GenerateStarts)
	sum.require(t, "", []string{"records without results", "workers that were rewound into a gap"})
}
