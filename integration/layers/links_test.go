package layers

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestDocs_everyPageIsWithinTwoLinksOfTheReadme(t *testing.T) {
	t.Parallel()
	all := pages(t)
	reached := map[string]bool{"README.md": true}
	for _, first := range links(t, "README.md") {
		reached[first.file] = true
		if slices.Contains(all, first.file) {
			for _, second := range links(t, first.file) {
				reached[second.file] = true
			}
		}
	}
	for _, page := range all {
		if !reached[page] {
			t.Errorf("%s is more than two links from the README: add it to docs/README.md", page)
		}
	}
}

// Outside Markdown, any path of a page counts as a link. That covers alerts, errors, help, the
// console, the chart, scripts and comments.
func TestDocs_noLinkIsBroken(t *testing.T) {
	t.Parallel()
	for _, file := range textFiles(t) {
		if file == "integration/layers/links_test.go" {
			continue // its table has broken links
		}
		for _, l := range brokenLinks(t, file, pageText(t, file)) {
			t.Errorf("%s links to %s#%s, which does not exist", file, l.file, l.anchor)
		}
	}
}

func TestBrokenLinks(t *testing.T) {
	for _, c := range []struct {
		file, text string
		broken     int
	}{
		{"docs/README.md", "[a](reference/limits.md#memory) [b](../Makefile) [c](https://example.com/a.md)", 0},
		{"docs/README.md", `[a](gone.md) [b](reference/limits.md#gone) [c](#gone) <img src="gone.png">`, 4},
		{"admin/a.go", "// See docs/reference/limits.md#memory, segstore/FORMAT.md and https://example.com/docs/a.md.", 0},
		{"admin/a.go", `"see docs/gone.md", "../docs/reference/limits.md#gone" // admin/FORMAT.md`, 3},
		{"a.yaml", "url: https://github.com/millrace/millrace/blob/main/docs/gone.md", 1},
	} {
		if got := brokenLinks(t, c.file, c.text); len(got) != c.broken {
			t.Errorf("%s: the broken links are %v, want %d", c.text, got, c.broken)
		}
	}
}

func brokenLinks(t *testing.T, file, text string) []link {
	found := mentions(text)
	if filepath.Ext(file) == ".md" {
		found = linksIn(file, text)
	}
	return slices.DeleteFunc(found, func(l link) bool {
		if _, err := os.Stat(filepath.Join(root, l.file)); err != nil {
			return false
		}
		return l.anchor == "" || slices.Contains(anchors(t, l.file), l.anchor)
	})
}

// pages returns the Markdown files.
func pages(t *testing.T) []string {
	return slices.DeleteFunc(textFiles(t), func(name string) bool { return filepath.Ext(name) != ".md" })
}

// textFiles returns the sources, relative to the root. It leaves out test data and what builds write.
func textFiles(t *testing.T) (names []string) {
	text := regexp.MustCompile(`(file|\.(md|go|js|html|json|yaml|tmpl|tpl|txt|toml|service|sh|py|java|rs))$`)
	skipped := []string{"testdata", "build", "dist", "node_modules"}
	err := fs.WalkDir(os.DirFS(root), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil || name == ".":
			return err
		case entry.IsDir() && (entry.Name()[0] == '.' || slices.Contains(skipped, entry.Name())):
			return fs.SkipDir
		case entry.Type().IsRegular() && text.MatchString(name):
			names = append(names, name)
		}
		return nil
	})
	if err != nil || len(names) == 0 {
		t.Fatalf("no files: %v", err)
	}
	return names
}

// A link leads to a file, relative to the root, and maybe to one of its headings.
type link struct{ file, anchor string }

var (
	linkPattern    = regexp.MustCompile(`(?:\]\(|<img src=")([^)"#:]*)(?:#([^)]*))?[)"]`)
	mentionPattern = regexp.MustCompile(`(?:^|[^\w./-]|\.\./|millrace/blob/[^/]+/)((?:[\w-]+/)+[\w-]+\.md)\b(?:#([\w-]+))?`)
	codePattern    = regexp.MustCompile("(?s)```.*?```")
	headingPattern = regexp.MustCompile(`(?m)^#+ (.*)`)
	punctuation    = regexp.MustCompile(`[^\pL\pN _-]`)
)

// links returns a page's links and images that stay inside the repository.
func links(t *testing.T, page string) []link { return linksIn(page, pageText(t, page)) }

func linksIn(page, text string) (found []link) {
	for _, match := range linkPattern.FindAllStringSubmatch(codePattern.ReplaceAllString(text, ""), -1) {
		file := page
		if match[1] != "" {
			file = filepath.Join(filepath.Dir(page), match[1])
		}
		found = append(found, link{file, match[2]})
	}
	return found
}

// mentions returns the pages that a text names by their path from the root.
func mentions(text string) (found []link) {
	for line := range strings.Lines(text) {
		if !strings.Contains(line, ".md") {
			continue // much faster than the pattern
		}
		for _, match := range mentionPattern.FindAllStringSubmatch(line, -1) {
			found = append(found, link{match[1], match[2]})
		}
	}
	return found
}

// anchors returns the names by which links reach the headings of a page.
func anchors(t *testing.T, page string) (names []string) {
	for _, heading := range headingPattern.FindAllStringSubmatch(prose(t, page), -1) {
		words := punctuation.ReplaceAllString(strings.ToLower(heading[1]), "")
		names = append(names, strings.ReplaceAll(words, " ", "-"))
	}
	return names
}

// prose returns a page without its blocks of code.
func prose(t *testing.T, page string) string {
	return codePattern.ReplaceAllString(pageText(t, page), "")
}

func pageText(t *testing.T, page string) string {
	text, err := os.ReadFile(filepath.Join(root, page))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
