package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// isolatedVariable is set in the copy of the test process that has its own namespaces.
const isolatedVariable = "PACKAGING_TEST_ISOLATED"

// TestMain builds the host's release, unless DIST names one. It then runs the tests in new
// mount, network and process namespaces, so nothing that they mount or start outlives them.
func TestMain(m *testing.M) {
	if os.Getenv(isolatedVariable) != "" {
		os.Exit(m.Run())
	}
	if err := runIsolated(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func runIsolated() error {
	scratch, err := os.MkdirTemp("", "millrace-packaging-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(scratch)
	dist := os.Getenv("DIST")
	if dist == "" {
		dist = filepath.Join(scratch, "dist")
		if err := run(dist, "", "host"); err != nil {
			return err
		}
	}
	command, isolated := os.Args, "no"
	unshare := []string{"unshare", "--mount", "--net", "--pid", "--mount-proc", "--kill-child"}
	if exec.Command(unshare[0], append(unshare[1:], "true")...).Run() == nil {
		command = append(unshare, os.Args...)
		isolated = "yes"
	}
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Env = append(os.Environ(), "DIST="+dist, "TMPDIR="+scratch, isolatedVariable+"="+isolated)
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	return cmd.Run()
}

// released returns the path of the release's only file that matches a pattern.
func released(t *testing.T, pattern string) string {
	t.Helper()
	found, _ := filepath.Glob(filepath.Join(os.Getenv("DIST"), pattern))
	if len(found) != 1 {
		t.Fatalf("%s matches %v", pattern, found)
	}
	return found[0]
}

// forHost returns the release's file for this machine.
func forHost(t *testing.T, extension string) string {
	t.Helper()
	return released(t, "*_linux_"+host.arch+extension)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	check(t, err)
	return string(data)
}

// succeed runs a command and returns its standard output.
func succeed(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd, err, out, &stderr)
	}
	return string(out)
}

func call(t *testing.T, program string, args ...string) string {
	t.Helper()
	return succeed(t, exec.Command(program, args...))
}

func contains(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in:\n%.4000s", part, text)
		}
	}
}

// waitTimeout bounds every wait.
const waitTimeout = 90 * time.Second

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for tick, end := time.Tick(100*time.Millisecond), time.Now().Add(waitTimeout); !holds(); <-tick {
		if time.Now().After(end) {
			t.Fatalf("gave up waiting for %s", what)
		}
	}
}
