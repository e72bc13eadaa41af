package rig

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
)

// RunRelease is Run with the command of a release.
func (s Site) RunRelease(r *harness.Release, line string, args ...string) {
	s.T.Helper()
	if out, err := s.tryRelease(r, line, args); err != nil {
		s.T.Fatalf("%s %q of release %s: %v: %s", line, args, r.Name, err, out)
	}
}

// ExpectRefusal runs the command of a release, which must fail with a sentence. That is a subtest, so that the rest of
// the test runs without that release too.
func (s Site) ExpectRefusal(r *harness.Release, sentence, line string, args ...string) {
	s.T.Helper()
	s.T.Run(r.Name, func(t *testing.T) {
		s.T = t
		if out, err := s.tryRelease(r, line, args); err == nil || !strings.Contains(out, sentence) {
			t.Errorf("%s %q of release %s: %v, want a failure with %q: %s", line, args, r.Name, err, sentence, out)
		}
	})
}

func (s Site) tryRelease(r *harness.Release, line string, args []string) (string, error) {
	s.T.Helper()
	command := exec.CommandContext(s.T.Context(), r.Binary(s.T), slices.Concat(strings.Fields(line), args)...)
	command.Env = append(command.Environ(), "MILLRACE_ADDR="+s.HTTP, "MILLRACE_FROM_PASSWORD="+SourcePassword, "MILLRACE_NEW_PASSWORD="+SourcePassword)
	out, err := command.CombinedOutput()
	return string(out), err
}
