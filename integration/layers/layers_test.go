package layers

import (
	"fmt"
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// root is the module's root, seen from this package's folder.
const root = "../.."

// A source is one parsed file of a package.
type source struct {
	name string // path below the root
	test bool
	file *ast.File
	fset *token.FileSet
}

func TestLayers_everyFolderHasARule(t *testing.T) {
	known := map[string]bool{}
	for _, r := range layers {
		known[r.path] = true
	}
	for _, dir := range goFolders(t) {
		if !known[dir] && !below(dir, "integration") && !testPackage(dir) {
			t.Errorf("%s holds Go code but has no row in the table: give it one, with its question and reason, or move its code into the package that answers the same question", dir)
		}
	}
}

func TestLayers_everyPackageIsThere(t *testing.T) {
	folders := goFolders(t)
	for _, r := range layers {
		if !slices.Contains(folders, r.path) {
			t.Errorf("package %s is in the table but gone from the tree: take its row out or bring it back", r.path)
		}
	}
}

func TestLayers_importsPointDown(t *testing.T) {
	for _, r := range layers {
		for _, src := range sources(t, r.path, token.NewFileSet()) {
			for _, imp := range src.file.Imports {
				path := strings.Trim(imp.Path.Value, `"`)
				if problem := r.judge(path, src.test); problem != "" {
					t.Errorf("%s imports %s: %s", src.name, path, problem)
				}
			}
		}
	}
}

// judge says what is wrong with an import, or "".
func (r layer) judge(path string, test bool) string {
	if ours, is := strings.CutPrefix(path, moduleName+"/"); is {
		allowed := listed(r.may, ours) || ours == r.path || test && (listed(r.testsMay, ours) || testPackage(ours))
		if allowed {
			return ""
		}
		return fmt.Sprintf("%s may import %v of ours; %s", r.path, r.may, r.reason)
	}
	standard := !strings.Contains(strings.Split(path, "/")[0], ".")
	switch {
	case r.pure && !test && !standard:
		return "a pure package uses the standard library alone"
	case r.pure && !test && impureReason(path) != "":
		return "a pure package has no " + impureReason(path)
	case !standard && !test && r.libraries == "" && !strings.HasPrefix(path, "golang.org/x/"):
		return "this package uses the standard library and golang.org/x alone: every module in it is one more thing to audit on the data path"
	}
	return ""
}

// listed reports whether one of the patterns names the package.
func listed(patterns []string, path string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		top, tree := strings.CutSuffix(pattern, "/...")
		return pattern == "*" || pattern == path || tree && below(path, top)
	})
}

func impureReason(path string) string {
	for bad, why := range impureImports {
		if path == bad || strings.HasSuffix(bad, "/") && strings.HasPrefix(path, bad) {
			return why
		}
	}
	return ""
}

func TestLayers_purePackagesStartNothing(t *testing.T) {
	for _, r := range layers {
		if !r.pure {
			continue
		}
		for _, src := range sources(t, r.path, token.NewFileSet()) {
			if src.test {
				continue
			}
			ast.Inspect(src.file, func(n ast.Node) bool {
				if what := concurrent(n); what != "" {
					t.Errorf("%s: a pure package has no %s", src.fset.Position(n.Pos()), what)
				}
				return true
			})
		}
	}
}

// concurrent names the construct if n starts, feeds or awaits a goroutine.
func concurrent(n ast.Node) string {
	switch n := n.(type) {
	case *ast.GoStmt:
		return "goroutine"
	case *ast.ChanType:
		return "channel"
	case *ast.SelectStmt:
		return "select"
	case *ast.SendStmt:
		return "send on a channel"
	case *ast.UnaryExpr:
		if n.Op == token.ARROW {
			return "receive from a channel"
		}
	}
	return ""
}

// TestLayers_judge holds the judge itself against imports that must fail, so
// that an empty tree or a broken rule does not pass for clean code.
func TestLayers_judge(t *testing.T) {
	rows := []struct {
		importer, path string
		test, ok       bool
	}{
		{"segstore/chunk", "encoding/binary", false, true},
		{"segstore/chunk", "time", false, false},
		{"segstore/chunk", "math/rand/v2", false, false},
		{"segstore/chunk", "time", true, true},
		{"segstore/chunk", moduleName + "/tracking", false, false},
		{"segstore/chunk", "golang.org/x/sync/errgroup", false, false},
		{"segstore", moduleName + "/replication", false, false},
		{"segstore", "golang.org/x/sys/unix", false, true},
		{"segstore", "github.com/hashicorp/go-hclog", false, false},
		{"broker", moduleName + "/cluster", false, false},
		{"broker", moduleName + "/client", false, false},
		{"broker", moduleName + "/client", true, true},
		{"node", moduleName + "/cluster/catalog", false, true},
		{"node", moduleName + "/client", false, false},
		{"cmd/millrace", moduleName + "/broker", false, false},
	}
	for _, row := range rows {
		r := layerNamed(t, row.importer)
		if problem := r.judge(row.path, row.test); (problem == "") != row.ok {
			t.Errorf("%s importing %s (test file: %v): judged %q", row.importer, row.path, row.test, problem)
		}
	}
}

// TestLayers_tablePointsDown keeps the table itself honest: a row may name
// only rows above it.
func TestLayers_tablePointsDown(t *testing.T) {
	seen := map[string]bool{}
	for _, r := range layers {
		for _, may := range r.may {
			// A row may name its own tree; the compiler refuses cycles there.
			top, tree := strings.CutSuffix(may, "/...")
			if may != "*" && !seen[top] && !(tree && below(r.path, top)) {
				t.Errorf("%s may import %s, which stands at or below it in the table", r.path, may)
			}
		}
		seen[r.path] = true
	}
}

func layerNamed(t *testing.T, path string) layer {
	t.Helper()
	for _, r := range layers {
		if r.path == path {
			return r
		}
	}
	t.Fatalf("no package %q", path)
	return layer{}
}

// sources parses the Go files that lie directly in the package's folder. The row of
// integration covers the folders below it too.
func sources(t *testing.T, path string, fset *token.FileSet) []source {
	t.Helper()
	var out []source
	for _, dir := range goFolders(t) {
		if dir != path && !(below(path, "integration") && strings.HasPrefix(dir, path+"/")) {
			continue
		}
		entries, err := os.ReadDir(filepath.Join(root, dir))
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			if filepath.Ext(e.Name()) != ".go" {
				continue
			}
			name := filepath.Join(dir, e.Name())
			file, err := parser.ParseFile(fset, filepath.Join(root, name), nil, parser.ParseComments)
			if err != nil {
				t.Fatal(err)
			}
			out = append(out, source{name: name, test: strings.HasSuffix(name, "_test.go"), file: file, fset: fset})
		}
	}
	return out
}

// goFolders lists the folders of this module that hold Go files, leaving out
// testdata and modules nested in it.
func goFolders(t *testing.T) []string {
	t.Helper()
	var out []string
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.IsDir() {
			return err
		}
		if path != root {
			name := d.Name()
			if strings.HasPrefix(name, ".") || strings.HasPrefix(name, "millrace-") || name == "testdata" || name == "build" || name == "bin" {
				return filepath.SkipDir
			}
			if _, err := os.Stat(filepath.Join(path, "go.mod")); err == nil {
				return filepath.SkipDir
			}
		}
		if pkg, err := build.ImportDir(path, 0); err == nil || pkg != nil && len(pkg.GoFiles)+len(pkg.TestGoFiles) > 0 {
			rel, err := filepath.Rel(root, path)
			if err != nil {
				return err
			}
			out = append(out, filepath.ToSlash(rel))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// below reports whether dir is top or lies under it.
func below(dir, top string) bool { return dir == top || strings.HasPrefix(dir, top+"/") }

// testPackage reports whether dir is a package that only tests import: by
// convention its name ends in "test", like net/http/httptest.
func testPackage(dir string) bool { return strings.HasSuffix(dir, "test") }
