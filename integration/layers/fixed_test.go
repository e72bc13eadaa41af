package layers

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The project's owner has specified these modules and top-level names. Others may stand beside them.
var (
	fixedModules = []string{
		"github.com/hashicorp/raft",
		"github.com/hashicorp/raft-boltdb/v2",
		"github.com/hashicorp/memberlist",
		"github.com/hashicorp/go-hclog",
	}
	fixedNames = []string{
		"go.mod", "go.sum", "cmd", "cluster", "replication", "segstore", "tracking", "integration", "scripts", "README.md", "Makefile",
	}
)

// One of our own packages in the binary imports each module. An import by a library does not count.
func TestFixed_modulesAreInTheBinary(t *testing.T) {
	const ourImports = `{{if and .Module .Module.Main}}{{join .Imports "\n"}}{{end}}`
	out, err := exec.Command("go", "list", "-deps", "-f", ourImports, moduleName+"/cmd/millrace").CombinedOutput()
	if err != nil {
		t.Fatalf("go list: %v: %s", err, out)
	}
	imports := strings.Split(string(out), "\n")
	for _, module := range fixedModules {
		if !slices.Contains(imports, module) {
			t.Errorf("the binary does not use %s, which the project's owner has specified", module)
		}
	}
}

func TestFixed_namesAreAtTheTopLevel(t *testing.T) {
	for _, name := range fixedNames {
		if _, err := os.Stat(filepath.Join(root, name)); err != nil {
			t.Errorf("the top level lacks %s, which the project's owner has specified: %v", name, err)
		}
	}
}
