package harness

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// releasedCommit is the last release. Its data must open intact, and its nodes must work with newer
// ones.
const releasedCommit = "de96cd3"

// Released returns the path of the last release's millrace binary: the one that
// MILLRACE_RELEASED names, or one that is built from this repository's history
// and kept in build/released.
func Released(t testing.TB) string {
	t.Helper()
	path, err := buildReleased()
	if err != nil {
		t.Fatalf("find the last release: %v", err)
	}
	return path
}

var buildReleased = sync.OnceValues(func() (string, error) {
	if path := os.Getenv("MILLRACE_RELEASED"); path != "" {
		return filepath.Abs(path)
	}
	return BuildCommit(releasedCommit)
})

// BuildCommit builds a commit of this repository, given by its hash, and keeps the binary in
// build/released.
func BuildCommit(commit string) (string, error) {
	root, err := moduleRoot()
	if err != nil {
		return "", err
	}
	path := filepath.Join(root, "build", "released", commit, "millrace")
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	source, err := os.MkdirTemp("", "millrace-released-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(source)
	if err := checkOut(root, commit, source); err != nil {
		return "", err
	}
	// Another process may be building it too, so rename the finished file into place.
	made := fmt.Sprintf("%s.%d", path, os.Getpid())
	defer os.Remove(made)
	compile := exec.Command("go", "build", "-buildvcs=false", "-o", made, "./cmd/millrace")
	compile.Dir = source
	if out, err := compile.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build commit %s: %w\n%s", commit, err, out)
	}
	return path, os.Rename(made, path)
}

// checkOut puts a commit's files into a directory.
func checkOut(root, commit, into string) error {
	var archive, complaint bytes.Buffer
	git := exec.Command("git", "-C", root, "archive", commit)
	git.Stdout, git.Stderr = &archive, &complaint
	if err := git.Run(); err != nil {
		return fmt.Errorf("commit %s is not in this clone: %w: %s\nfetch the whole history (git fetch --unshallow), "+
			"or name a binary of the release in MILLRACE_RELEASED", commit, err, strings.TrimSpace(complaint.String()))
	}
	unpack := exec.Command("tar", "-x", "-C", into)
	unpack.Stdin = &archive
	if out, err := unpack.CombinedOutput(); err != nil {
		return fmt.Errorf("unpack commit %s: %w\n%s", commit, err, out)
	}
	return nil
}

// StartReleased is Start with the last release.
func StartReleased(t testing.TB, args ...string) *Node {
	t.Helper()
	return startNode(t, Released(t), t.TempDir(), args)
}

// StartReleasedCluster is StartCluster with the last release.
func StartReleasedCluster(t testing.TB, n int, args ...string) *Cluster {
	t.Helper()
	program := Released(t)
	if _, err := Binary(); err != nil { // build now, so that TryUpgrade is quick
		t.Fatal(err)
	}
	c := prepareCluster(t, onLoopback(t, n, nil), sharedSecret, args)
	for _, node := range c.Nodes {
		node.program, node.defaultBalance = program, true
	}
	c.Restart(c.Nodes...)
	return c
}

// TryUpgrade is TryRestart with the build that is tested.
func (n *Node) TryUpgrade() error {
	n.program, n.defaultBalance = "", false
	return n.TryRestart()
}

// TryDowngrade is TryRestart with the last release.
func (n *Node) TryDowngrade() error {
	n.t.Helper()
	n.program, n.defaultBalance = Released(n.t), true
	return n.TryRestart()
}
