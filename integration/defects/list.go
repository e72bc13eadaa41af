package defects

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Defect is one entry of defects.txt.
type Defect struct {
	Name  string
	edits []edit
	Tests []string // that must notice it
}

// edit replaces text that stands in a file exactly once.
type edit struct{ file, old, new string }

// Read parses the list of the repository at root.
func Read(root string) (all []Defect, err error) {
	text, err := os.ReadFile(filepath.Join(root, "integration", "defects", "defects.txt"))
	if err != nil {
		return nil, err
	}
	for block := range strings.SplitSeq(string(text), "\n\n") {
		lines := slices.DeleteFunc(strings.Split(strings.TrimSpace(block), "\n"), func(l string) bool { return strings.HasPrefix(l, "#") })
		if len(lines) == 0 {
			continue
		}
		d := Defect{Name: lines[0]}
		for _, l := range lines[1:] {
			if test, ok := strings.CutPrefix(l, "> "); ok {
				d.Tests = append(d.Tests, test)
			} else if e, ok := parseEdit(l); ok {
				d.edits = append(d.edits, e)
			} else {
				return nil, fmt.Errorf("%s: %q is no change and no test", d.Name, l)
			}
		}
		if len(d.edits) == 0 || len(d.Tests) == 0 || slices.ContainsFunc(all, func(o Defect) bool { return o.Name == d.Name }) {
			return nil, fmt.Errorf("%s: a defect needs a name of its own, a change and a test", d.Name)
		}
		all = append(all, d)
	}
	return all, nil
}

var unescape = strings.NewReplacer(`\n`, "\n", `\t`, "\t", `\|`, "|")

// parseEdit reads "- file | old | new". Without a new text the line ends in " |".
func parseEdit(line string) (edit, bool) {
	text, ok := strings.CutPrefix(line, "- ")
	fields := strings.Split(text+" ", " | ")
	if !ok || len(fields) != 3 {
		return edit{}, false
	}
	return edit{fields[0], unescape.Replace(fields[1]), unescape.Replace(strings.TrimSuffix(fields[2], " "))}, true
}

// Overlay writes the changed files into dir, with the list that go's -overlay takes.
func (d *Defect) Overlay(root, dir string) (string, error) {
	sources := map[string]string{}
	replace := map[string]string{}
	for _, e := range d.edits {
		name := filepath.Join(root, filepath.FromSlash(e.file))
		source, changed := sources[name]
		if !changed {
			b, err := os.ReadFile(name)
			if err != nil {
				return "", err
			}
			source = string(b)
		}
		if n := strings.Count(source, e.old); n != 1 {
			return "", fmt.Errorf("%s has %d places of %q, want one", e.file, n, e.old)
		}
		sources[name] = strings.Replace(source, e.old, e.new, 1)
	}
	for name, source := range sources {
		changed := filepath.Join(dir, fmt.Sprintf("%d.go", len(replace)))
		if err := os.WriteFile(changed, []byte(source), 0o600); err != nil {
			return "", err
		}
		replace[name] = changed
	}
	b, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	list := filepath.Join(dir, "overlay.json")
	return list, os.WriteFile(list, b, 0o600)
}
