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

func TestDocs_noLinkIsBroken(t *testing.T) {
	t.Parallel()
	for _, page := range pages(t) {
		for _, l := range links(t, page) {
			if _, err := os.Stat(filepath.Join(root, l.file)); err != nil {
				t.Errorf("%s has a link that leads nowhere: %v", page, err)
			} else if l.anchor != "" && !slices.Contains(anchors(t, l.file), l.anchor) {
				t.Errorf("%s links to #%s, but %s has no such heading", page, l.anchor, l.file)
			}
		}
	}
}

// pages returns the Markdown files, relative to the root. It leaves out test data and what builds write.
func pages(t *testing.T) (names []string) {
	skipped := []string{"testdata", "build", "dist", "node_modules"}
	err := fs.WalkDir(os.DirFS(root), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil || name == ".":
			return err
		case entry.IsDir() && (entry.Name()[0] == '.' || slices.Contains(skipped, entry.Name())):
			return fs.SkipDir
		case filepath.Ext(name) == ".md":
			names = append(names, name)
		}
		return nil
	})
	if err != nil || len(names) == 0 {
		t.Fatalf("no pages: %v", err)
	}
	return names
}

// A link leads to a file, relative to the root, and maybe to one of its headings.
type link struct{ file, anchor string }

var (
	linkPattern    = regexp.MustCompile(`(?:\]\(|<img src=")([^)"#:]*)(?:#([^)]*))?[)"]`)
	codePattern    = regexp.MustCompile("(?s)```.*?```")
	headingPattern = regexp.MustCompile(`(?m)^#+ (.*)`)
	punctuation    = regexp.MustCompile(`[^\pL\pN _-]`)
)

// links returns a page's links and images that stay inside the repository.
func links(t *testing.T, page string) (found []link) {
	for _, match := range linkPattern.FindAllStringSubmatch(prose(t, page), -1) {
		file := page
		if match[1] != "" {
			file = filepath.Join(filepath.Dir(page), match[1])
		}
		found = append(found, link{file, match[2]})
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
