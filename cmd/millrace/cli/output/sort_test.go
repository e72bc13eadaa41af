package output

import (
	"math"
	"strings"
	"testing"
)

func TestListing_Sort(t *testing.T) {
	t.Parallel()
	for by, want := range map[string]string{
		"name":         "9 10 a b c",
		"-NAME":        "10 9 c b a",
		"worst-lag":    "c b 10 9 a",
		"-worst_lag":   "9 10 b c a",
		"lag_messages": "c b 10 9 a",
		"typo":         "",
	} {
		l := NewListing(Left("NAME"), Right("WORST LAG").Named("lag_messages"))
		l.Add("a", "a", Unknown)
		l.Add("b", "b", CountCell(1000))
		l.Add("9", "9", CountCell(math.MaxUint64))
		l.Add("c", "c", CountCell(999))
		l.Add("10", "10", CountCell(math.MaxUint64-1))
		if err := l.Sort(by); err != nil || want == "" {
			if (err != nil) != (want == "") {
				t.Errorf("%s: got %v", by, err)
			}
			continue
		}
		for _, format := range []string{"name", "ndjson"} {
			var out strings.Builder
			err := l.Print(&out, format)
			if got := strings.Join(strings.Fields(strings.ReplaceAll(out.String(), `"`, "")), " "); got != want || err != nil {
				t.Errorf("%s as %s: got %q and %v, want %q", by, format, got, err, want)
			}
		}
	}
}
