package harness

import (
	"os"
	"path/filepath"
	"testing"
)

const serviceDir = "./integration/service"

// Service builds integration/service with the client that is tested.
func Service(t testing.TB) string {
	t.Helper()
	root, err := moduleRoot()
	Must(t, err)
	return buildService(t, root)
}

// Service builds today's integration/service with the release's client.
func (r *Release) Service(t testing.TB) string {
	t.Helper()
	r.skipUnlessWanted(t)
	root, err := moduleRoot()
	Must(t, err)
	source := t.TempDir()
	Must(t, checkOut(root, r.commit, source))
	Must(t, os.RemoveAll(filepath.Join(source, serviceDir)))
	Must(t, os.CopyFS(filepath.Join(source, serviceDir), os.DirFS(filepath.Join(root, serviceDir))))
	return buildService(t, source)
}

func buildService(t testing.TB, root string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "service")
	_, err := goOutput(root, "build", "-buildvcs=false", "-o", path, serviceDir)
	Must(t, err)
	return path
}
