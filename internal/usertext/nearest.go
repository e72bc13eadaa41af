package usertext

import "strings"

// Nearest returns the candidate that is closest to word and at most edits away, or "". Case and the
// choice between - and _ are no edits.
func Nearest(word string, candidates []string, edits int) string {
	best := edits + 1
	found := ""
	for _, c := range candidates {
		if len(word) > len(c)+edits {
			continue
		}
		if d := editDistance(plainName(word), plainName(c)); d < best {
			best = d
			found = c
		}
	}
	return found
}

func plainName(name string) string { return strings.ReplaceAll(strings.ToLower(name), "-", "_") }

// editDistance computes the Levenshtein distance, row by row.
func editDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			substituted := diagonal
			if a[i] != b[j] {
				substituted++
			}
			diagonal = row[j+1]
			row[j+1] = min(substituted, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}
