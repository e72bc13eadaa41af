package harness

import (
	"os"
	"path/filepath"
	"testing"
)

// KeyFiles holds the nodes' secrets or certificates, in one folder per node.
type KeyFiles struct{ dir string }

// StartClusterByFiles is StartCluster with key files that the test writes, and may change later.
// flags maps each node flag to a file name. first returns a node's initial files.
func StartClusterByFiles(t testing.TB, n int, flags map[string]string, first func(node string) map[string][]byte) (*Cluster, KeyFiles) {
	t.Helper()
	files := KeyFiles{t.TempDir()}
	return startCluster(t, onLoopback(t, n, nil), func(*Cluster, string) func(string) []string {
		return func(node string) (args []string) {
			for name, text := range first(node) {
				files.Put(t, node, name, text)
			}
			for flag, name := range flags {
				args = append(args, flag, filepath.Join(files.dir, node, name))
			}
			return args
		}
	}, nil), files
}

// Put atomically replaces one of a node's files.
func (f KeyFiles) Put(t testing.TB, node, name string, text []byte) {
	t.Helper()
	path := filepath.Join(f.dir, node, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path+".new", text, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		t.Fatal(err)
	}
}
