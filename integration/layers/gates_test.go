package layers

import (
	"go/ast"
	"go/token"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// oldGates are the files outside the catalog that may name an older version, each with its reason.
var oldGates = map[string]string{
	"cmd/millrace/cli/cluster_recover.go": "it reads an old catalog offline",
	"broker/stream/deliver_coalesce.go":   "the version that a cluster was founded with is a stored fact",
}

// floorGates are the files that may name catalog.Floor. All other code runs only at or above it.
var floorGates = map[string]string{
	"cluster/membership/floor.go":       "a start waits for the floor",
	"cluster/membership/floor_peers.go": "a start stays out of older clusters",
	"cluster/membership/enter.go":       "a start says what it waits for",
	"cluster/membership/peers.go":       "a member tells its cluster's version",
	"cluster/membership/generation.go":  "advance runs during the start",
}

var releaseConstant = regexp.MustCompile(`^Release\d+$`)

// No node serves below catalog.Floor, so a gate for an older version is dead code. After a release, this test lists
// the gates to delete.
func TestGates_areOnlyForTheNewestVersion(t *testing.T) {
	newest := newestRelease(t)
	used := map[string]bool{}
	for _, dir := range goFoldersOfAllModules(t) {
		if below(dir, "cluster/catalog") {
			continue
		}
		fset := token.NewFileSet()
		for _, s := range sources(t, dir, fset, 0) {
			for name, at := range catalogNames(s.file) {
				place := fset.Position(at)
				file := dir + "/" + filepath.Base(place.Filename)
				isOld := releaseConstant.MatchString(name) && name != newest
				isFloor := name == "Floor"
				switch {
				case strings.HasSuffix(file, "_test.go"): // a test may build an old catalog
				case isOld && oldGates[file] != "", isFloor && floorGates[file] != "":
					used[file] = true
				case isOld, isFloor:
					t.Errorf("%s:%d: catalog.%s: no node serves below catalog.Floor, so only catalog.%s needs a gate", file, place.Line, name, newest)
				}
			}
		}
	}
	for _, exceptions := range []map[string]string{oldGates, floorGates} {
		for file := range exceptions {
			if !used[file] {
				t.Errorf("%s needs no exception any more", file)
			}
		}
	}
}

// catalogNames returns the names that a file takes from package catalog, each with one of its positions.
func catalogNames(file *ast.File) map[string]token.Pos {
	at := slices.IndexFunc(file.Imports, func(i *ast.ImportSpec) bool { return i.Path.Value == strconv.Quote(moduleName+"/cluster/catalog") })
	if at < 0 {
		return nil
	}
	imported := "catalog"
	if alias := file.Imports[at].Name; alias != nil {
		imported = alias.Name
	}
	names := map[string]token.Pos{}
	for n := range ast.Preorder(file) {
		if selector, ok := n.(*ast.SelectorExpr); ok {
			if x, ok := selector.X.(*ast.Ident); ok && x.Name == imported {
				names[selector.Sel.Name] = selector.Pos()
			}
		}
	}
	return names
}

// newestRelease returns the name of the constant that catalog.Version equals.
func newestRelease(t *testing.T) string {
	for _, s := range sources(t, "cluster/catalog", token.NewFileSet(), 0) {
		for n := range ast.Preorder(s.file) {
			if spec, ok := n.(*ast.ValueSpec); ok && spec.Names[0].Name == "Version" && len(spec.Values) == 1 {
				return spec.Values[0].(*ast.Ident).Name
			}
		}
	}
	t.Fatal("package catalog has no constant Version")
	return ""
}
