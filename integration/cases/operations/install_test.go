//go:build cases

package operations

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// `go install` of a version fails if go.mod has replace or exclude directives.
func TestInstall_needsNoClone(t *testing.T) {
	t.Parallel()
	var module struct{ Replace, Exclude []any }
	if err := json.Unmarshal(output(t, exec.Command("go", "mod", "edit", "-json", "../../../go.mod")), &module); err != nil {
		t.Fatal(err)
	}
	if len(module.Replace)+len(module.Exclude) > 0 {
		t.Errorf("go.mod has replace lines %v and exclude lines %v: with them `go install …/cmd/millrace@version` fails", module.Replace, module.Exclude)
	}
}

// TestInstall_byVersion installs the last commit as people install a version, with
// this clone in place of the module's public address. It compiles everything anew,
// which takes a minute or two.
func TestInstall_byVersion(t *testing.T) {
	if os.Getenv("INSTALL") == "" {
		t.Skip("runs in make long STEP=install")
	}
	const module = "github.com/millrace/millrace"
	dir := t.TempDir()
	served := filepath.Join(dir, "served.git")
	commit := strings.TrimSpace(string(output(t, exec.Command("git", "rev-parse", "HEAD"))))
	output(t, exec.Command("git", "clone", "-q", "--bare", "../../..", served))
	output(t, exec.Command("git", "-C", served, "branch", "-f", "served", commit))

	bin := filepath.Join(dir, "bin")
	install := exec.Command("go", "install", module+"/cmd/millrace@"+commit)
	install.Dir = dir
	install.Env = append(os.Environ(),
		"GOBIN="+bin, "GOFLAGS=-modcacherw", "GONOPROXY="+module, "GONOSUMDB="+module, "GOMODCACHE="+filepath.Join(dir, "modules"),
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://"+served+".insteadOf", "GIT_CONFIG_VALUE_0=https://"+module)
	output(t, install)
	if got := string(output(t, exec.Command(filepath.Join(bin, "millrace"), "version"))); !strings.Contains(got, "millrace") {
		t.Errorf("the installed command says %q", got)
	}
}

// output runs a command that must succeed.
func output(t *testing.T, command *exec.Cmd) []byte {
	t.Helper()
	var complaint strings.Builder
	command.Stderr = &complaint
	out, err := command.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", command, err, complaint.String())
	}
	return out
}
