package whole

import (
	"fmt"
	"strings"
	"testing"
)

func TestKafkaLedger_namesEachViolation(t *testing.T) {
	for want, numbers := range map[string][]int{
		"<nil>":             {1, 2, 3, 4},
		"lack 1 of 4":       {1, 2, 3},
		"second copy":       {1, 2, 2, 4},
		"after record 3":    {1, 3, 2, 4},
		"was told offset 3": {1, 2, 4},
		"for one reader":    {2},
		"nobody has sent":   {1, 2, 3, 4, 5},
	} {
		var l kafkaLedger
		for _, told := range []int64{0, -1 << 40, -1, 3} {
			l.acknowledge(l.addRecord(1), partitionOffset{offset: told})
		}
		if err := l.see(1, partitionOffset{}); err != nil {
			t.Fatal(err)
		}
		var log storedLog
		for offset, number := range numbers {
			log.entries = append(log.entries, entry{offset: uint64(offset), number: number})
		}
		if got := fmt.Sprint(l.compare([]storedLog{log})); !strings.Contains(got, want) {
			t.Errorf("the log %v gives %q, want %q", numbers, got, want)
		}
	}
}
