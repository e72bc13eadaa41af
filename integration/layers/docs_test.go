package layers

import (
	"cmp"
	"flag"
	"fmt"
	"go/doc"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "write docs/packages.md from the table of layers")

// TestPage keeps docs/packages.md equal to the table of layers and the package comments.
func TestPage(t *testing.T) {
	path := filepath.Join(root, "docs", "packages.md")
	want := packagesPage(t)
	if *rewrite {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if page, err := os.ReadFile(path); err != nil || string(page) != want {
		t.Errorf("%s is out of date (%v): run make docs", path, err)
	}
}

// TestDocs_nameWhatIsThere: the files that the pages name exist, and so do the pages
// and headings that they link to.
func TestDocs_nameWhatIsThere(t *testing.T) {
	pages, err := filepath.Glob(filepath.Join(root, "docs", "*.md"))
	if err != nil || len(pages) == 0 {
		t.Fatalf("no pages: %v", err)
	}
	top, _ := filepath.Glob(filepath.Join(root, "*.md")) // the pattern is valid
	code, link := regexp.MustCompile("`([a-z_./]+\\.(?:go|md|yaml|sh))`"), regexp.MustCompile(`\]\(([^)#:]*)(?:#([^)]*))?\)`)
	for _, page := range append(pages, top...) {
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
			target, anchor := filepath.Join(filepath.Dir(page), cmp.Or(match[1], filepath.Base(page))), match[2]
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s has a link that leads nowhere: %v", page, err)
			} else if anchor != "" && !slices.Contains(anchors(t, target), anchor) {
				t.Errorf("%s links to #%s, but %s has no such heading", page, anchor, target)
			}
		}
	}
}

// anchors returns the names by which links reach the headings of a page.
func anchors(t *testing.T, page string) (names []string) {
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	prose := regexp.MustCompile("(?s)```.*?```").ReplaceAllString(string(text), "")
	punctuation := regexp.MustCompile(`[^\pL\pN _-]`)
	for _, heading := range regexp.MustCompile(`(?m)^#+ (.*)`).FindAllStringSubmatch(prose, -1) {
		names = append(names, strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(heading[1]), ""), " ", "-"))
	}
	return names
}

func packagesPage(t *testing.T) string {
	var b strings.Builder
	b.WriteString("# Packages\n\n`make docs` writes this page from the package comments and `integration/layers/table_test.go`.\n" +
		"[How Millrace is built](architecture.md) explains the layers.\n\n")
	b.WriteString("## What each package does\n\n| package | pure | what it does |\n|---|---|---|\n")
	for _, dir := range goFolders(t) {
		if below(dir, "integration") {
			continue
		}
		mark := ""
		if slices.Contains(pure, dir) {
			mark = "yes"
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s |\n", dir, mark, synopsis(t, dir))
	}
	b.WriteString("\n## What each folder may import\n\nThe packages of one folder may import each other. `a/...` stands for `a` and all packages below it.\n\n" +
		"| folder | may import | why no more |\n|---|---|---|\n")
	for _, r := range layers {
		fmt.Fprintf(&b, "| `%s` | %s | %s |\n", r.path, cmp.Or(strings.Join(r.may, ", "), "nothing"), r.reason)
	}
	return b.String()
}

// synopsis returns the first sentence of a package's comment, without "Package name".
func synopsis(t *testing.T, dir string) string {
	for _, src := range sources(t, dir, token.NewFileSet(), parser.PackageClauseOnly|parser.ParseComments) {
		if words := strings.Fields(new(doc.Package).Synopsis(src.file.Doc.Text())); !src.test && len(words) > 2 {
			return strings.Join(words[2:], " ")
		}
	}
	t.Errorf("%s has no package comment", dir)
	return ""
}
