//go:build cases

package cases

import (
	"os/exec"
	"testing"

	"github.com/millrace/millrace/integration/harness"
)

// Every binary that the cases use builds and runs. This package runs before the folders below it,
// so the compiler takes no time from a case that has a deadline.
func TestBinaries(t *testing.T) {
	var paths []string
	for _, build := range []func() (string, error){harness.Binary, harness.ClockBinary} {
		path, err := build()
		if err != nil {
			t.Fatal(err)
		}
		paths = append(paths, path)
	}
	for _, release := range harness.Releases {
		t.Run(release.Name, func(t *testing.T) { paths = append(paths, release.Binary(t)) }) // it may skip
	}
	for _, path := range paths {
		if out, err := exec.Command(path, "version").CombinedOutput(); err != nil {
			t.Errorf("%s version: %v: %s", path, err, out)
		}
	}
}
