package kafka

import (
	"regexp"
	"strings"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
)

func TestPattern_matchesWholeNames(t *testing.T) {
	for _, row := range []struct {
		pattern, name string
		matches       bool
	}{
		{"orders", "orders", true},
		{"orders", "orders-eu", false},
		{"ders.*", "orders", false},
		{"or|orders", "orders", true},
		{"(^a.*)|(^orders.*?)", "orders-eu", true}, // as librdkafka joins its patterns
		{`\Qorders.`, "orders.", true},
	} {
		if matches, err := compilePattern(row.pattern); err != nil || matches(row.name) != row.matches {
			t.Errorf("%q on %q: %v, want a match: %v", row.pattern, row.name, err, row.matches)
		}
	}
	for _, pattern := range []string{"(", "a)|(b", "(?!a)", "\xff", strings.Repeat("a", patternBytesMax+1), strings.Repeat("a{1000}", 9)} {
		if _, err := compilePattern(pattern); codeOf(err, 0) != invalidRegularExpression {
			t.Errorf("%.40q: %v", pattern, err)
		}
	}
}

func FuzzPattern(f *testing.F) {
	f.Add("or|orders", "orders")
	f.Add("(a{100}){10}", "a")
	f.Fuzz(func(t *testing.T, pattern, name string) {
		matches, err := compilePattern(pattern)
		anchored, unanchorable := regexp.Compile("^(?:" + pattern + ")$")
		if err == nil && unanchorable == nil && catalog.IsLegalTopic(name) && matches(name) != anchored.MatchString(name) {
			t.Fatalf("%q on %q: %v", pattern, name, matches(name))
		}
	})
}
