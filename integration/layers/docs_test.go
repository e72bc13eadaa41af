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

var rewrite = flag.Bool("rewrite", false, "write docs/internals/packages.md from the table of layers")

// TestPage keeps docs/internals/packages.md equal to the table of layers and the package comments.
func TestPage(t *testing.T) {
	path := filepath.Join(root, "docs", "internals", "packages.md")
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

// TestDocs_nameWhatIsThere: the files that the manual names exist.
func TestDocs_nameWhatIsThere(t *testing.T) {
	t.Parallel()
	readersOwn := []string{"main.go", "shop_test.go"} // docs/go.md has the reader create them
	code := regexp.MustCompile("`([a-z_./]+\\.(?:go|md|yaml|sh))`")
	for _, page := range pages(t) {
		if dir := filepath.Dir(page); dir != "." && !below(dir, "docs") {
			continue // a page beside the code names files relative to its own folder
		}
		for _, match := range code.FindAllStringSubmatch(pageText(t, page), -1) {
			if page == "docs/go.md" && slices.Contains(readersOwn, match[1]) {
				continue
			}
			if _, err := os.Stat(filepath.Join(root, match[1])); err != nil {
				t.Errorf("%s names a file that is not there: %v", page, err)
			}
		}
	}
}

func packagesPage(t *testing.T) string {
	var b strings.Builder
	b.WriteString("# Packages\n\n`make docs` writes this page from the package comments and `integration/layers/table_test.go`.\n" +
		"[Architecture](architecture.md) explains the layers.\n\n")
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
