package torture

import (
	"fmt"

	"github.com/millrace/millrace/integration/history"
)

// judgeTables sums up the readings of the compact topic, and prints its figure.
func judgeTables(h *history.History) history.CheckResult {
	const findingsMax = 5
	result := history.CheckResult{Checker: "T1", Claim: "readers of a compact topic get each key's last value", Unit: "tables", Judged: len(h.Tables)}
	for _, t := range h.Tables {
		if t.Problem == "" {
			continue
		}
		if result.Found++; result.Found <= findingsMax {
			result.Findings = append(result.Findings, history.Finding{Checker: result.Checker, At: t.At, Text: t.Reader + ": " + t.Problem})
		}
	}
	last := h.Tables[len(h.Tables)-1]
	if uint64(last.Messages) == last.Next {
		result.Findings = append(result.Findings, history.Finding{Checker: result.Checker, At: last.At, Text: "compaction has removed no record"})
	}
	fmt.Printf("FIGURE compaction: seed %d, %d tables were read, the last one from %d of %d records\n", h.Run.Seed, len(h.Tables), last.Messages, last.Next)
	return result
}
