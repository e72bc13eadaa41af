package applications

import (
	_ "embed"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// recorded has the line "APPLICATION BROKER RUN / RUN / RUN" for each, without the early batches.
//
//go:embed testdata/received.txt
var recorded string

// Recorded returns what the applications have received from rabbitmq, 0.5 or 0.6.
func Recorded(broker string) Results {
	results := Results{}
	for line := range strings.Lines(recorded) {
		words := strings.Fields(line)
		if words[1] != broker {
			continue
		}
		var r Received
		run := 0
		for _, word := range words[2:] {
			if number, err := strconv.Atoi(word); err == nil {
				r[run] = append(r[run], number)
			} else {
				run++
			}
		}
		results[words[0]] = r
	}
	return results
}

// Record returns the text of testdata/received.txt for results by broker.
func Record(byBroker map[string]Results) string {
	var lines []string
	for broker, results := range byBroker {
		for name := range results {
			lines = append(lines, fmt.Sprintf("%-30s %-8s %s\n", name, broker, results[name].withoutEarly()))
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, "")
}
