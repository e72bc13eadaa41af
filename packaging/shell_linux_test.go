package main

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// stepTimeout bounds a command or a wait on a real runtime.
const stepTimeout = 6 * time.Minute

// A shell runs commands as a user would, in a copy of the release's folder.
type shell struct {
	t   *testing.T
	dir string
	env []string
}

func newShell(t *testing.T) *shell {
	s := &shell{t: t, dir: t.TempDir(), env: os.Environ()}
	s.run(`cp "$DIST"/*.{image.tar,tgz,yaml} .`)
	return s
}

func (s *shell) command(ctx context.Context, script string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", script)
	cmd.Dir = s.dir
	cmd.Env = s.env
	cmd.WaitDelay = 10 * time.Second
	return cmd
}

// try returns all that a script prints. It also works in a test's cleanup.
func (s *shell) try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), stepTimeout)
	defer cancel()
	out, err := s.command(ctx, script).CombinedOutput()
	return string(out), err
}

// run returns the standard output of a script that must succeed.
func (s *shell) run(script string) string {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), stepTimeout)
	defer cancel()
	return succeed(s.t, s.command(ctx, script))
}

// await repeats a script until it succeeds.
func (s *shell) await(script string) {
	s.t.Helper()
	end := time.Now().Add(stepTimeout)
	for tick := time.Tick(2 * time.Second); ; <-tick {
		out, err := s.try(script)
		if err == nil {
			return
		}
		if time.Now().After(end) {
			s.t.Fatalf("gave up waiting for %s: %v\n%s", script, err, out)
		}
	}
}

// finally runs a script when the test ends. If the test has failed, it first logs a report.
func (s *shell) finally(report, script string) {
	s.t.Cleanup(func() {
		if s.t.Failed() {
			out, _ := s.try("set +e; " + report)
			s.t.Log(out)
		}
		s.run(script)
	})
}

// kubernetesPage has the chart's less common tasks.
var kubernetesPage = filepath.Join("reference", "kubernetes.md")

// guide returns the block of code in a page that contains some words.
func guide(t *testing.T, page, words string) string {
	t.Helper()
	return documented(t, page, "```\\w+\n([^`]*"+regexp.QuoteMeta(words)+"[^`]*)```")
}

// installSteps splits the guide's commands for Kubernetes into Docker's and the rest.
func installSteps(t *testing.T) (push, install string) {
	for line := range strings.Lines(guide(t, "install.md", "helm install")) {
		if strings.HasPrefix(line, "docker ") {
			push += line
		} else {
			install += line
		}
	}
	return push, install
}
