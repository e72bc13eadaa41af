package stream

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestAccessedNames_keepsTheRecentOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var a accessedNames
		a.note(1, "steady")
		for i := range 3 * accessedNamesMax {
			time.Sleep(time.Millisecond)
			if !a.note(1, fmt.Sprint(i)) || a.note(1, "steady") || len(a.lastUse) > accessedNamesMax {
				t.Fatalf("name %d: a recent name is missing among %d", i, len(a.lastUse))
			}
		}
	})
}
