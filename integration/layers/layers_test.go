package layers

import (
	"fmt"
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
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

func TestLayers_everyPackageIsThere(t *testing.T) {
	folders := goFolders(t)
	for _, r := range layers {
		if !slices.ContainsFunc(folders, func(dir string) bool { return below(dir, r.path) }) {
			t.Errorf("%s has a row in the table, but holds no Go code", r.path)
		}
	}
	for _, path := range pure {
		if !slices.Contains(folders, path) {
			t.Errorf("%s is listed as pure, but there is no such package", path)
		}
	}
}

func TestLayers_importsPointDown(t *testing.T) {
	for _, dir := range goFolders(t) {
		if layerOf(dir) < 0 {
			t.Errorf("%s holds Go code, but no row of the table covers it", dir)
			continue
		}
		for _, src := range sources(t, dir, token.NewFileSet(), parser.ImportsOnly) {
			for _, imp := range src.file.Imports {
				path := strings.Trim(imp.Path.Value, `"`)
				if problem := judge(dir, path, src.test); problem != "" {
					t.Errorf("%s imports %s: %s", src.name, path, problem)
				}
			}
		}
	}
}

// TestLayers_tablePointsDown checks the table itself: a row names only pure packages and rows above it.
func TestLayers_tablePointsDown(t *testing.T) {
	for i, r := range layers {
		for _, may := range r.may {
			at := layerOf(strings.TrimSuffix(may, "/..."))
			if may != "*" && !slices.Contains(pure, may) && (at < 0 || at >= i) {
				t.Errorf("%s may import %s, which does not stand above it in the table", r.path, may)
			}
		}
	}
}

// layerOf returns the index of the innermost row that covers the package, or -1.
func layerOf(dir string) int {
	for ; dir != "."; dir = path.Dir(dir) {
		if at := slices.IndexFunc(layers, func(r layer) bool { return r.path == dir }); at >= 0 {
			return at
		}
	}
	return -1
}

// TestLayers_portsStayApart holds whatever the table's rows say.
func TestLayers_portsStayApart(t *testing.T) {
	ports := []string{"broker/stream", "broker/amqp", "broker/kafka"}
	for _, dir := range goFolders(t) {
		for _, other := range ports {
			if below(dir, "broker") && !below(dir, other) && judge(dir, moduleName+"/"+other, false) == "" {
				t.Errorf("the table lets %s import the port %s", dir, other)
			}
		}
	}
}

// judge says what is wrong if the package in dir imports path, or returns "".
func judge(dir, path string, test bool) string {
	r := layers[layerOf(dir)]
	mustBePure := slices.Contains(pure, dir) && !test
	if ours, is := strings.CutPrefix(path, moduleName+"/"); is {
		switch {
		case mustBePure && !slices.Contains(pure, ours):
			return "a pure package imports only pure packages of ours"
		case below(dir, "internal") && layerOf(ours) != layerOf(dir) && !slices.Contains(pure, ours):
			return "a package in internal imports only pure packages of ours"
		case testPackage(ours) && (test || testPackage(dir) || below(dir, "integration")):
			return ""
		case testPackage(ours):
			return "only tests may import it"
		case layerOf(ours) == layerOf(dir) || listed(r.may, ours) || test && listed(r.testsMay, ours):
			return ""
		}
		return fmt.Sprintf("%s may import %v of ours; %s", r.path, r.may, r.reason)
	}
	standard := !strings.Contains(strings.Split(path, "/")[0], ".")
	switch {
	case mustBePure && !standard:
		return "a pure package uses the standard library alone"
	case mustBePure && impureReason(path) != "":
		return "a pure package has no " + impureReason(path)
	case !standard && !test && !listed(r.libraries, dir) && !strings.HasPrefix(path, "golang.org/x/"):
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
	for _, dir := range pure {
		for _, src := range sources(t, dir, token.NewFileSet(), 0) {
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
		{"segstore/chunk", moduleName + "/segstore/vfs", false, false},
		{"segstore", moduleName + "/segstore/vfs/vfstest", false, false},
		{"segstore", moduleName + "/segstore/vfs/vfstest", true, true},
		{"segstore/chunk", "golang.org/x/sync/errgroup", false, false},
		{"segstore", moduleName + "/replication", false, false},
		{"segstore", "golang.org/x/sys/unix", false, true},
		{"segstore", "github.com/hashicorp/go-hclog", false, false},
		{"broker", moduleName + "/cluster", false, false},
		{"broker", moduleName + "/client", false, false},
		{"broker", moduleName + "/client", true, true},
		{"node", moduleName + "/cluster/catalog", false, true},
		{"node", moduleName + "/client", false, false},
		{"broker", moduleName + "/broker/stream", false, false},
		{"broker/amqp", moduleName + "/broker/stream", true, false},
		{"broker/stream", moduleName + "/broker/route", false, true},
		{"broker/admission", moduleName + "/broker", false, false},
		{"internal/wait", moduleName + "/internal/ring", false, false},
		{"internal/wait", moduleName + "/segstore/vfs/vfstest", true, false},
		{"cmd/millrace/cli", moduleName + "/broker", false, false},
	}
	for _, row := range rows {
		if problem := judge(row.importer, row.path, row.test); (problem == "") != row.ok {
			t.Errorf("%s importing %s (test file: %v): judged %q", row.importer, row.path, row.test, problem)
		}
	}
}

// sources parses the Go files that lie directly in a folder.
func sources(t *testing.T, dir string, fset *token.FileSet, mode parser.Mode) []source {
	t.Helper()
	entries, err := os.ReadDir(filepath.Join(root, dir))
	if err != nil {
		t.Fatal(err)
	}
	var out []source
	for _, e := range entries {
		if filepath.Ext(e.Name()) != ".go" {
			continue
		}
		name := filepath.Join(dir, e.Name())
		file, err := parser.ParseFile(fset, filepath.Join(root, name), nil, mode|parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, source{name: name, test: strings.HasSuffix(name, "_test.go"), file: file, fset: fset})
	}
	return out
}

// goFolders lists the packages of the product's module.
func goFolders(t *testing.T) []string { return goFoldersOf(t, root) }

// goFoldersOf lists the folders of a module that hold Go files, leaving out
// testdata and modules nested in it.
func goFoldersOf(t *testing.T, module string) []string {
	t.Helper()
	var out []string
	err := filepath.WalkDir(module, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.IsDir() {
			return err
		}
		if path != module {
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
