package main

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

const noticesHeader = `Millrace's binaries contain Go's standard library and the Go modules below, all unchanged.
"go mod download MODULE@VERSION" fetches the source code of each module, including those
under the Mozilla Public License. NOTICE covers the libraries of the web console.
`

var licenceName = regexp.MustCompile(`(?i)^(licen[cs]e|copying|notice|patents)([-_]\w+)?(\.md|\.txt)?$`)

// licences returns Millrace's own licence files, and the notices of all code that is linked
// on any platform.
func licences() (tree, error) {
	texts, err := goLicence()
	if err != nil {
		return nil, err
	}
	const format = "{{if and .Module (not .Module.Main)}}{{.Module.Path}}@{{.Module.Version}}\t{{.Module.Dir}}\t{{.Dir}}{{end}}"
	for _, p := range platforms {
		list, err := goFor(p, "list", "-deps", "-f", format, mainPackage)
		if err != nil {
			return nil, err
		}
		for line := range strings.Lines(string(list)) {
			fields := strings.Split(strings.TrimSpace(line), "\t")
			found, err := packageLicences(fields[0], fields[1], fields[2])
			if err != nil {
				return nil, err
			}
			maps.Copy(texts, found)
		}
	}
	notices := []byte(noticesHeader)
	for _, title := range slices.Sorted(maps.Keys(texts)) {
		notices = fmt.Appendf(notices, "\n======== %s\n\n%s", title, texts[title])
	}
	files := tree{noticesName: plain(notices)}
	for _, name := range []string{"LICENSE", "NOTICE"} {
		text, err := os.ReadFile(filepath.Join(repository, name))
		if err != nil {
			return nil, err
		}
		files[name] = plain(text)
	}
	return files, nil
}

// goLicence returns the standard library's licence. Homebrew keeps it one folder above GOROOT.
func goLicence() (map[string][]byte, error) {
	root, err := goFor(host, "env", "GOROOT")
	if err != nil {
		return nil, err
	}
	dir := strings.TrimSpace(string(root))
	for _, place := range []string{dir, filepath.Dir(dir)} {
		if text, err := os.ReadFile(filepath.Join(place, "LICENSE")); err == nil {
			return map[string][]byte{"Go/LICENSE": text}, nil
		}
	}
	return nil, fmt.Errorf("the Go in %s has no LICENSE file; build releases with the Go from go.dev", dir)
}

// packageLicences returns the licence files from a package's folder up to its module's root.
// Some modules include foreign code with a licence of its own.
func packageLicences(module, root, dir string) (map[string][]byte, error) {
	texts := map[string][]byte{}
	for ; len(dir) >= len(root); dir = filepath.Dir(dir) {
		entries, err := os.ReadDir(dir)
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			if e.IsDir() || !licenceName.MatchString(e.Name()) {
				continue
			}
			path := filepath.Join(dir, e.Name())
			if texts[module+strings.TrimPrefix(path, root)], err = os.ReadFile(path); err != nil {
				return nil, err
			}
		}
	}
	if len(texts) == 0 {
		return nil, fmt.Errorf("%s has no licence file, so it can't be shipped", module)
	}
	return texts, nil
}
