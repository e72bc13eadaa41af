//go:build synctests

package whole

import (
	"flag"
	"fmt"
	"testing"
)

var tableSeeds = flag.String("table-seeds", "", "the seeds that TestTableSeeds runs: 7, or 1..200")

// tableEvents must happen in any two seeds in a row.
var tableEvents = []string{"thinned tables read", "removed records", "refills", "repaired tables"}

func TestTableSeeds(t *testing.T) {
	sum := runSeeds(t, "table seed", *tableSeeds, GenerateTables)
	count := func(event string) int { return sum.of(func(r Result) int { return r.Events[event] }) }
	fmt.Printf("FIGURE compact topics: %s; %d tables read, %d refills, %d repairs\n",
		sum.describe(*tableSeeds), count("tables read"), count("refills"), count("repaired tables"))
	sum.require(t, "table-salvage", append(tableEvents, "kills during a refill"))
	for _, event := range tableEvents {
		if len(sum) > 1 && !t.Failed() && count(event) == 0 {
			t.Errorf("no seed has tested this: %s", event)
		}
	}
}
