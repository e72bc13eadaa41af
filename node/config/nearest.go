package config

import "strings"

// nearest returns the candidate that is at most three edits away, or "". Case
// and the choice between - and _ are no edits.
func nearest(word string, candidates []string) string {
	best, found := 4, ""
	for _, c := range candidates {
		if d := editDistance(plain(word), plain(c)); d < best {
			best, found = d, c
		}
	}
	return found
}

func plain(name string) string { return strings.ReplaceAll(strings.ToLower(name), "-", "_") }

// editDistance is Levenshtein's, by rows.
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
