package differential

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "write the intended differences into docs/reference/differences.md")

// TestPage keeps the table in docs/reference/differences.md equal to the intended differences.
func TestPage(t *testing.T) {
	t.Parallel()
	const path, head = "../../../docs/reference/differences.md", "| topic | RabbitMQ | Millrace | why |\n"
	table := head + "|---|---|---|---|\n"
	for _, r := range intended {
		table += fmt.Sprintf("| %s | %s | %s | %s |\n", r.topic, r.rabbitmq, r.millrace, r.reason)
	}
	page, err := os.ReadFile(path)
	old := regexp.MustCompile(regexp.QuoteMeta(head) + `(\|.*\n)*`)
	switch {
	case err != nil || !old.Match(page):
		t.Fatalf("%s lacks the table (%v)", path, err)
	case *rewrite:
		if err := os.WriteFile(path, old.ReplaceAllLiteral(page, []byte(table)), 0o644); err != nil {
			t.Fatal(err)
		}
	case string(old.Find(page)) != table:
		t.Errorf("%s is out of date: run make docs", path)
	}
}
