package kafkadiff

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "write the accepted differences into the manual")

// TestPage keeps the table at the end of the manual's page equal to the accepted differences.
func TestPage(t *testing.T) {
	t.Parallel()
	const path, head = "../../docs/reference/kafka-differences.md", "| subject | Kafka | Millrace | why |\n|---|---|---|---|\n"
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	text, _, _ := strings.Cut(string(page), head)
	text += head
	for _, r := range accepted {
		text += fmt.Sprintf("| %s | %s | %s | %s |\n", r.title, r.kafka, r.millrace, r.reason)
	}
	if *rewrite {
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if text != string(page) {
		t.Errorf("%s is out of date: run make docs", path)
	}
}
