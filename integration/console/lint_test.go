package console

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// TestLint runs ESLint and TypeScript on each script that testdata/untyped.txt does not list.
func TestLint(t *testing.T) {
	t.Parallel()
	installed(t)
	inRoot := func(name string, args ...string) (string, error) {
		cmd := exec.Command(name, args...)
		cmd.Dir = "../.."
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	untyped := strings.Split(string(rig.ReadFile(t, "testdata/untyped.txt")), "\n")
	all, err := inRoot("git", "ls-files", "--cached", "--others", "--exclude-standard", "admin/console/*.js", "integration/console/*.js")
	harness.Must(t, err)
	scripts := slices.DeleteFunc(strings.Fields(all), func(path string) bool { return slices.Contains(untyped, path) })
	modules, err := filepath.Abs("node_modules")
	harness.Must(t, err)

	if out, err := inRoot(modules+"/.bin/eslint", append([]string{"--config", "integration/console/eslint.config.js", "--max-warnings", "0"}, scripts...)...); err != nil {
		t.Errorf("eslint: %v\n%s", err, out)
	}
	// TypeScript also reports the untyped files that these import. An indented line continues the report before it.
	out, err := inRoot(modules+"/.bin/tsc", append([]string{
		"--checkJs", "--noEmit", "--strict", "--pretty", "false", "--target", "esnext", "--module", "preserve", "--skipLibCheck", "--typeRoots", modules + "/@types", "--types", "node",
	}, scripts...)...)
	if err != nil && out == "" {
		t.Errorf("tsc: %v", err)
	}
	for report := range strings.Lines(strings.ReplaceAll(out, "\n ", " ")) {
		if path, _, _ := strings.Cut(report, "("); !slices.Contains(untyped, path) {
			t.Errorf("tsc: %s", report)
		}
	}
}
