package clients

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/millrace/millrace/integration/harness"
)

func (l language) install(t *testing.T) program {
	t.Helper()
	return program{language: l, dir: build(t, l.name, l.build)}
}

// installNamed installs one of languages, or skips the test if that is not chosen.
func installNamed(t *testing.T, name string) program {
	t.Helper()
	skipUnlessChosen(t, name)
	return languages[slices.IndexFunc(languages, func(l language) bool { return l.name == name })].install(t)
}

// build copies a folder to the user's cache, runs a script in the copy, and returns
// the copy's path. It does nothing if the same files were built by the same script.
// All clones share the copy, so it stays locked until the test ends.
func build(t *testing.T, folder, script string) string {
	t.Helper()
	return buildAs(t, folder, folder, script)
}

// buildAs is build with a name for the copy, so that several builds of one folder can exist at once.
func buildAs(t *testing.T, name, folder, script string) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	harness.Must(t, err)
	dir := filepath.Join(cache, "millrace", "clients", name)
	harness.Must(t, os.MkdirAll(dir, 0o755))
	lock, err := os.Open(dir)
	harness.Must(t, err)
	t.Cleanup(func() { _ = lock.Close() })
	harness.Must(t, syscall.Flock(int(lock.Fd()), syscall.LOCK_EX))

	stamp, want := filepath.Join(dir, "built"), fingerprint(t, folder, script)
	if got, err := os.ReadFile(stamp); err == nil && string(got) == want {
		return dir
	}
	harness.Must(t, os.RemoveAll(stamp))
	run(t, ".", "cp", "-R", folder+"/.", dir)
	run(t, dir, "sh", "-c", script)
	harness.Must(t, os.WriteFile(stamp, []byte(want), 0o644))
	return dir
}

func fingerprint(t *testing.T, folder, script string) string {
	t.Helper()
	all := []byte(script)
	harness.Must(t, filepath.WalkDir(folder, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		all = fmt.Appendf(all, "%q %q", path, content)
		return err
	}))
	return fmt.Sprintf("%x", sha256.Sum256(all))
}

// run returns the output of a command that must succeed.
func run(t *testing.T, dir string, line ...string) string {
	t.Helper()
	command := exec.Command(line[0], line[1:]...)
	command.Dir = dir
	out, err := command.CombinedOutput()
	if err != nil {
		t.Fatalf("%q: %v\n%s", line, err, out)
	}
	return string(out)
}
