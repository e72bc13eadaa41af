package goclient

import (
	"fmt"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// Each Go block of the README, the guides and the page on other clients compiles by itself. The test is in this
// module because some blocks use RabbitMQ's client.
func TestGuides_goBlocksCompile(t *testing.T) {
	guides, err := filepath.Glob("../../docs/*.md")
	if len(guides) == 0 {
		t.Fatalf("no guides: %v", err)
	}
	for _, page := range append(guides, "../../README.md", "../../docs/reference/compatibility.md") {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for i, block := range regexp.MustCompile("(?s)```go\n(.*?)```").FindAllSubmatch(text, -1) {
			if err := compileBlock(t, string(block[1])); err != nil {
				t.Errorf("%s, Go block %d: %v", page, i+1, err)
			}
		}
	}
}

func TestCompileBlock(t *testing.T) {
	for block, compiles := range map[string]bool{
		"func main() { fmt.Println(client.Message{}) }": true,
		"var m = client.Message{Gone: 1}":               false,
		"fmt.Println()":                                 false,
	} {
		if err := compileBlock(t, block); (err == nil) != compiles {
			t.Errorf("%s: got %v, want it to compile: %t", block, err, compiles)
		}
	}
}

// impliedImports are the packages that a block without imports may use.
var impliedImports = strings.Fields(`context crypto/tls database/sql encoding/json errors fmt log log/slog os os/signal
	strconv strings sync syscall testing time github.com/millrace/millrace/client github.com/millrace/millrace/millracetest
	github.com/millrace/millrace/node/config github.com/millrace/millrace/wire github.com/millrace/millrace/wire/compress`)

// importsOf declares the impliedImports that a block uses.
func importsOf(block string) (imports string) {
	for _, name := range impliedImports {
		if regexp.MustCompile(`\b` + path.Base(name) + `\.[A-Z]`).MatchString(block) {
			imports += fmt.Sprintf("import %q\n", name)
		}
	}
	return imports
}

// compileBlock compiles a file or top-level declarations. It makes them a library, so that nothing is linked.
func compileBlock(t *testing.T, block string) error {
	head := "package example\n"
	block = regexp.MustCompile(`(?m)^package \w+`).ReplaceAllString(block, "")
	parsed, err := parser.ParseFile(token.NewFileSet(), "block.go", head+block, parser.ImportsOnly)
	if err != nil {
		return err
	}
	if len(parsed.Imports) == 0 {
		head += importsOf(block)
	}
	file := filepath.Join(t.TempDir(), "block.go")
	if err := os.WriteFile(file, []byte(head+block), 0o600); err != nil {
		return err
	}
	if out, err := exec.CommandContext(t.Context(), "go", "build", file).CombinedOutput(); err != nil {
		return fmt.Errorf("%w\n%s", err, out)
	}
	return nil
}
