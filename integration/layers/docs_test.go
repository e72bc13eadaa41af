package layers

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "write docs/packages.md from the table of layers")

// TestPage keeps docs/packages.md equal to the table of layers.
func TestPage(t *testing.T) {
	path := filepath.Join(root, "docs", "packages.md")
	want := "# Packages\n\n`make docs` writes this page from `integration/layers/table_test.go`. " +
		"[How Millrace is built](architecture.md) explains the layers.\n\n" + packageTable()
	if *rewrite {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if page, err := os.ReadFile(path); err != nil || string(page) != want {
		t.Errorf("%s differs from the table of layers (%v): run make docs", path, err)
	}
}

// TestDocs_nameWhatIsThere: the files that the pages name exist, and so do the pages
// that they link to.
func TestDocs_nameWhatIsThere(t *testing.T) {
	pages, err := filepath.Glob(filepath.Join(root, "docs", "*.md"))
	if err != nil || len(pages) == 0 {
		t.Fatalf("no pages: %v", err)
	}
	code, link := regexp.MustCompile("`([a-z_./]+\\.(?:go|md|yaml|sh))`"), regexp.MustCompile(`\]\(([^)#:]+)(?:#[^)]*)?\)`)
	for _, page := range append(pages, filepath.Join(root, "README.md"), filepath.Join(root, "CONTRIBUTING.md")) {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range code.FindAllStringSubmatch(string(text), -1) {
			if _, err := os.Stat(filepath.Join(root, match[1])); err != nil {
				t.Errorf("%s names a file that is not there: %v", page, err)
			}
		}
		for _, match := range link.FindAllStringSubmatch(string(text), -1) {
			if _, err := os.Stat(filepath.Join(filepath.Dir(page), match[1])); err != nil {
				t.Errorf("%s has a link that leads nowhere: %v", page, err)
			}
		}
	}
}

func packageTable() string {
	var b strings.Builder
	b.WriteString("| package | pure | question it answers | may import (ours) |\n|---|---|---|---|\n")
	for _, r := range layers {
		pure, question, may := "", r.question, strings.Join(r.may, ", ")
		if r.pure {
			pure = "P"
		}
		switch {
		case len(r.may) == 0:
			may = "–"
		case r.may[0] == "*":
			may = "all"
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", r.path, pure, question, may)
	}
	return b.String()
}
