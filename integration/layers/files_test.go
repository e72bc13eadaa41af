package layers

import (
	"go/scanner"
	"go/token"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// foreignFiles are named in a text, and are not ours.
var foreignFiles = map[string][]string{
	"docs/go.md":                {"main.go", "shop_test.go"}, // the reader creates them
	"cmd/millrace/cli/doc.go":   {"NOUN_VERB.go"},
	"scripts/newest-modules.sh": {"shop_test.go"},
	"scripts/runtime.sh":        {"pause.go"},
}

// Every Go file exists that a page, a comment, a script or defects.txt names.
func TestDocs_namedGoFilesExist(t *testing.T) {
	t.Parallel()
	for _, file := range textFiles(t) {
		for _, name := range missingGoFiles(file, pageText(t, file)) {
			t.Errorf("%s names %s, which is neither in its folder nor in one above", file, name)
		}
	}
}

func TestMissingGoFiles(t *testing.T) {
	for _, c := range []struct{ file, text, missing string }{
		{"admin/a.go", "// See server.go, node/node.go and ../broker/broker.go.", ""},
		{"admin/a.go", "// See broker.go.\nvar name = \"string.go\" /* node/gone.go */", "broker.go node/gone.go"},
		{"docs/README.md", "[doc.go](../admin/doc.go) [it](../admin/gone.go) `*_test.go` https://pkg.go.dev/a.go", "../admin/gone.go"},
		{"docs/README.md", "[old.go](../admin/doc.go)", "old.go"},
		{"integration/defects/defects.txt", "- admin/gone.go | a | b", "admin/gone.go"},
	} {
		if got := strings.Join(missingGoFiles(c.file, c.text), " "); got != c.missing {
			t.Errorf("%s: missing are %q, want %q", c.text, got, c.missing)
		}
	}
}

var goFilePattern = regexp.MustCompile(`[\w./:*$-]*\w\.go\b(?:\.dev\S*)?`)

// missingGoFiles looks for each name in the file's folder and those above. A text may shorten a path that it also gives in full.
func missingGoFiles(file, text string) (missing []string) {
	if !strings.Contains(text, ".go") {
		return nil
	}
	if path.Ext(file) == ".go" {
		text = comments(text)
	}
	var found []string
	for word := range strings.FieldsSeq(text) {
		if !strings.Contains(word, ".go") {
			continue // much faster than the pattern
		}
		for _, name := range goFilePattern.FindAllString(word, -1) {
			switch patternOrURL := strings.ContainsAny(name, ":*$") || name[0] == '_'; {
			case patternOrURL, slices.Contains(foreignFiles[file], name):
			case existsFrom(path.Dir(file), name):
				found = append(found, name)
			default:
				missing = append(missing, name)
			}
		}
	}
	return slices.DeleteFunc(missing, func(short string) bool {
		return slices.ContainsFunc(found, func(full string) bool { return strings.HasSuffix(full, "/"+short) })
	})
}

func existsFrom(dir, name string) bool {
	if _, err := os.Stat(filepath.Join(root, dir, name)); err == nil {
		return true
	}
	return dir != "." && existsFrom(path.Dir(dir), name)
}

func comments(source string) string {
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(source)), []byte(source), nil, scanner.ScanComments)
	var all strings.Builder
	for {
		switch _, kind, text := s.Scan(); kind {
		case token.EOF:
			return all.String()
		case token.COMMENT:
			all.WriteString(text + "\n")
		}
	}
}

// In a large package, each file's name begins with a subject that the package comment lists.
func TestDocs_packagesListTheirSubjects(t *testing.T) {
	item := regexp.MustCompile(`(?m)^//   - (\w+(?:, \w+)*): `)
	for _, dir := range []string{"admin", "broker", "client", "cluster/catalog", "mirror", "node", "replication", "segstore"} {
		subjects := []string{"doc"}
		for _, match := range item.FindAllStringSubmatch(pageText(t, dir+"/doc.go"), -1) {
			subjects = append(subjects, strings.Split(match[1], ", ")...)
		}
		files, _ := filepath.Glob(filepath.Join(root, dir, "*.go")) // the pattern is valid
		for _, file := range files {
			subject, _, _ := strings.Cut(strings.TrimSuffix(filepath.Base(file), ".go"), "_")
			if !strings.HasSuffix(file, "_test.go") && !slices.Contains(subjects, subject) {
				t.Errorf("%s/doc.go does not list the subject of %s", dir, filepath.Base(file))
			}
		}
	}
}
