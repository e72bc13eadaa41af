package usertext

import (
	"strings"

	"github.com/agext/levenshtein"
)

// Nearest returns the candidate that is closest to word and at most edits away, or "". Case and the
// choice between - and _ are no edits.
func Nearest(word string, candidates []string, edits int) string {
	best := edits + 1
	found := ""
	for _, c := range candidates {
		if len(word) > len(c)+edits {
			continue
		}
		if d := levenshtein.Distance(plainName(word), plainName(c), nil); d < best {
			best = d
			found = c
		}
	}
	return found
}

func plainName(name string) string { return strings.ReplaceAll(strings.ToLower(name), "-", "_") }
