package harness

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
)

const modulePath = "github.com/millrace/millrace"

// Binary returns the path of the millrace binary: the one that MILLRACE_BINARY names, or
// build/test/millrace, which it brings up to date once for the calling process.
func Binary() (string, error) { return build() }

var build = sync.OnceValues(func() (string, error) {
	if path := os.Getenv("MILLRACE_BINARY"); path != "" {
		path, err := filepath.Abs(path)
		if err != nil {
			return "", err
		}
		return path, dependOn(path)
	}
	return buildSources("millrace", compile)
})

// buildSources builds this checkout's sources into a binary that all test processes share.
func buildSources(name string, compile func(root, to string) error) (string, error) {
	root, err := moduleRoot()
	if err != nil {
		return "", err
	}
	sources, err := goOutput(root, "list", "-buildvcs=false", "-deps", "-f", listSources, "./cmd/millrace")
	if err != nil {
		return "", err
	}
	if err := dependOn(append(strings.Split(sources, "\n"), filepath.Join(root, "go.mod"))...); err != nil {
		return "", err
	}
	return buildInTurn(root, filepath.Join("test", name), func(to string) error { return compile(root, to) })
}

// listSources makes `go list` print the folders and embedded files of this module's packages.
const listSources = `{{if and .Module .Module.Main}}{{.Dir}}{{range .EmbedFiles}}
{{$.Dir}}/{{.}}{{end}}{{end}}`

// dependOn makes `go test` drop its cached result when one of the files changes, or a file in one
// of the folders. The cache knows which files the test process opened, but it sees nothing of a
// child process, such as the compiler or a node.
func dependOn(paths ...string) error {
	here, err := os.Getwd()
	if err != nil {
		return err
	}
	for _, path := range paths {
		relative, err := filepath.Rel(here, path)
		if err != nil {
			return err
		}
		// The cache ignores a path that does not begin with the test's module, so don't clean it.
		file, err := os.Open(here + "/" + relative)
		if err != nil {
			return err
		}
		_ = file.Close()
	}
	return nil
}

// buildInTurn has build write a file below the checkout's build folder, and returns its path. Test
// processes take turns, so only the first one has work to do. A read-only checkout uses Go's build
// cache as its build folder.
func buildInTurn(root, name string, build func(to string) error) (string, error) {
	path := filepath.Join(root, "build", name)
	lock, err := lockBeside(path)
	if err != nil {
		var cache string
		if cache, err = goOutput(root, "env", "GOCACHE"); err != nil {
			return "", err
		}
		path = filepath.Join(cache, "millrace", root, name)
		if lock, err = lockBeside(path); err != nil {
			return "", err
		}
	}
	defer lock.Close()
	return path, build(path)
}

// lockBeside waits for the lock that guards path. Closing the file releases it.
func lockBeside(path string) (*os.File, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, err
	}
	lock, err := os.Create(path + ".lock")
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		_ = lock.Close()
		return nil, fmt.Errorf("lock %s: %w", lock.Name(), err)
	}
	return lock, nil
}

// compile builds the sources at root. Go leaves a binary alone that is up to date.
func compile(root, to string) error {
	_, err := goOutput(root, "build", "-buildvcs=false", "-o", to, "./cmd/millrace")
	return err
}

// moduleRoot returns the directory of this module's source.
func moduleRoot() (string, error) { return goOutput("", "list", "-m", "-f", "{{.Dir}}", modulePath) }

// goOutput runs the go command in dir, and returns what it prints.
func goOutput(dir string, args ...string) (string, error) {
	var complaint strings.Builder
	run := exec.Command("go", args...)
	run.Dir = dir
	run.Stderr = &complaint
	out, err := run.Output()
	if err != nil {
		return "", fmt.Errorf("go %s: %w\n%s", strings.Join(args, " "), err, &complaint)
	}
	return strings.TrimSpace(string(out)), nil
}
