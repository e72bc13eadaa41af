package ci

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"

	"github.com/millrace/millrace/integration/harness"
)

// checkout is a small module with the real scripts. Programs in its folder "mocks" replace the machine's.
type checkout struct {
	t   *testing.T
	dir string
}

func newCheckout(t *testing.T) checkout {
	for _, program := range []string{"bash", "make", "flock"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("the scripts need %s", program)
		}
	}
	c := checkout{t: t, dir: t.TempDir()}
	module, err := txtar.ParseFile("testdata/module.txtar")
	harness.Must(t, err)
	harness.Must(t, txtar.Write(module, c.dir))
	for _, name := range []string{".ci/run", ".ci/steps.sh", "Makefile", "scripts/race.sh", "scripts/rerun.sh", "scripts/failures.sh", "integration/INVARIANTS.md"} {
		text, err := os.ReadFile(filepath.Join("../..", name))
		harness.Must(t, err)
		c.write(name, string(text))
	}
	c.mock("", "mocks/strace", "mocks/gcc", "mocks/chromium", "mocks/apt-get", "scripts/promtool.sh") // install nothing
	c.mock(`echo "${CORES:-2}"`, "scripts/cores.sh")
	return c
}

// write creates an executable file. Another process writes it, because a child that a parallel test
// forks would inherit our descriptor, and the file would then be too busy to run.
func (c checkout) write(name, text string) {
	install := exec.Command("sh", "-c", `mkdir -p "${0%/*}" && cat >"$0" && chmod +x "$0"`, filepath.Join(c.dir, name))
	install.Stdin = strings.NewReader(text)
	harness.Must(c.t, install.Run())
}

func (c checkout) mock(script string, names ...string) {
	for _, name := range names {
		c.write(name, "#!/bin/sh\n"+script+"\n")
	}
}

// run runs a command line, fails the test unless it has the exit code, and returns its output.
func (c checkout) run(line string, code int, variables ...string) string {
	c.t.Helper()
	cmd := exec.Command("sh", "-c", line)
	cmd.Dir = c.dir
	cmd.Env = append(cmd.Environ(), "PATH="+filepath.Join(c.dir, "mocks")+":"+os.Getenv("PATH"), "MAKEFLAGS=")
	cmd.Env = append(cmd.Env, variables...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code {
		c.t.Fatalf("%s ends with %v, want exit code %d:\n%s", line, err, code, out)
	}
	return string(out)
}

// runsOf returns how often a case has run.
func (c checkout) runsOf(test string) int {
	runs, err := os.ReadFile(filepath.Join(c.dir, "integration/cases", test+".runs"))
	harness.Must(c.t, err)
	return len(runs)
}

func wantParts(t *testing.T, out string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(out, part) {
			t.Errorf("the output lacks %q:\n%s", part, out)
		}
	}
}
