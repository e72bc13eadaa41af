package layers

import (
	"go/ast"
	"go/parser"
	"go/token"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// Users paste suggested commands into a shell, and clients choose the names in them. So only package shell puts a value into one.
func TestCommands_areWrittenByPackageShell(t *testing.T) {
	for _, dir := range goFolders(t) {
		if below(dir, "integration") || dir == "internal/shell" {
			continue
		}
		for _, src := range sources(t, dir, token.NewFileSet(), parser.SkipObjectResolution) {
			if src.test {
				continue
			}
			for _, text := range handWrittenCommands(src.file) {
				t.Errorf("%s puts a value into %q; use package shell", src.name, text)
			}
		}
	}
}

func TestHandWrittenCommands(t *testing.T) {
	for code, want := range map[string]bool{
		`f("run millrace stream grow %s --partitions %d", name, n)`:          true,
		`f("millrace cert issue --cluster %[3]s")`:                           true,
		`"millrace restore NAME --as " + name`:                               true,
		`"see " + "millrace segment verify " + name + " on both nodes"`:      true,
		`line + " --vhost " + vhost`:                                         true,
		`f("add --no-rewind-for %s", name)`:                                  true,
		`f("%q is full; see millrace status and the log of %s", name, node)`: false,
		`f("--since %s is not a duration", text)`:                            false,
		`command.Examples("millrace bench "+kind)`:                           false,
	} {
		expression, err := parser.ParseExpr(code)
		if err != nil {
			t.Fatal(err)
		}
		if got := handWrittenCommands(expression); (len(got) > 0) != want {
			t.Errorf("%s: found %q", code, got)
		}
	}
}

var (
	valueInCommand = regexp.MustCompile(`\bmillrace( [a-z][a-z-]*){1,3}( --[a-z-]+| [A-Z]+| %d)* %[\[sqv]`)
	// A text that begins with a flag and goes on repeats what the user has typed.
	valueOfFlag = regexp.MustCompile(` --[a-z-]+[ =]%[\[sqv]|^--[a-z-]+[ =]%s($|  )`)
)

// handWrittenCommands returns the formats and sums of strings that put a value into a command.
func handWrittenCommands(code ast.Node) (found []string) {
	ast.Inspect(code, func(node ast.Node) bool {
		if call, ok := node.(*ast.CallExpr); ok {
			if f, ok := call.Fun.(*ast.SelectorExpr); ok && f.Sel.Name == "Examples" { // of the help, which no user's value enters
				return false
			}
		}
		expression, ok := node.(ast.Expr)
		if !ok {
			return true
		}
		if format := asFormat(expression); valueInCommand.MatchString(format) || valueOfFlag.MatchString(format) {
			found = append(found, format)
			return false
		}
		return true
	})
	return found
}

// asFormat writes a sum of strings as a format, with %s for each part that is no literal.
func asFormat(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		text, _ := strconv.Unquote(e.Value)
		return strings.ReplaceAll(text, "%%", "")
	case *ast.BinaryExpr:
		if e.Op == token.ADD {
			return asFormat(e.X) + asFormat(e.Y)
		}
	}
	return "%s"
}
