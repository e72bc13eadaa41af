package layers

import (
	"go/ast"
	"go/token"
	"go/types"
	"path"
	"slices"
	"strings"
	"testing"
)

// planMayCall lists what backup/plan may call in those of our packages that also act. It takes their types as its
// facts, so it can't be in the list of pure packages.
var planMayCall = []string{
	"archive.Lower", "archive.Overtaken", "backup.DescriptionOf", "definitions.Parse", "topicconfig.CleaningOf",
}

func TestLayers_backupPlanOnlyDecides(t *testing.T) {
	for _, src := range sources(t, "backup/plan", token.NewFileSet(), 0) {
		if src.test {
			continue
		}
		acting := map[string]bool{}
		for _, imp := range src.file.Imports {
			imported := strings.Trim(imp.Path.Value, `"`)
			ours, isOurs := strings.CutPrefix(imported, moduleName+"/")
			acting[path.Base(imported)] = isOurs && !slices.Contains(pure, ours)
			if why := impureReason(imported); why != "" && imported != "net/url" { // that only escapes names
				t.Errorf("%s imports %s, which is %s", src.name, imported, why)
			}
		}
		for n := range ast.Preorder(src.file) {
			if what := concurrent(n); what != "" {
				t.Errorf("%s: a decision has no %s", src.fset.Position(n.Pos()), what)
			}
			call, ok := n.(*ast.CallExpr)
			if !ok {
				continue
			}
			name, _, _ := strings.Cut(types.ExprString(call.Fun), "(") // without the calls on its result
			pkg, _, _ := strings.Cut(name, ".")
			prints := strings.HasPrefix(name, "fmt.Print") || strings.HasPrefix(name, "fmt.Fprint")
			unlisted := acting[pkg] && !slices.Contains(planMayCall, name)
			if prints || unlisted {
				t.Errorf("%s calls %s, which is not known to be free of I/O", src.fset.Position(n.Pos()), name)
			}
		}
	}
}
