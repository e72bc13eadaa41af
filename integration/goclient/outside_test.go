package goclient

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/harness"
)

// outsideTimer joins the test of docs/go.md. It reports the best of three starts, because other
// tests load the machine.
const outsideTimer = `package shop

import (
	"testing"
	"time"

	"github.com/millrace/millrace/millracetest"
)

func TestReady(t *testing.T) {
	best := time.Hour
	for range 3 {
		began := time.Now()
		millracetest.Start(t)
		best = min(best, time.Since(began))
	}
	t.Log("ready after", best)
}
`

// A module outside the checkout fetches Millrace from a git repository, and runs the test of
// docs/go.md with millracetest and the official client. It has no replace directive.
//
// The other modules come from this machine's module cache, which serves as a proxy. The outside
// module has a module cache of its own, so that the snapshot stays out of the real one. Under
// -trimpath it shares compiled packages with this module, which also knows Millrace as v0.0.0.
func TestOutsideModule(t *testing.T) {
	harness.LongCase(t)
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile(filepath.Join(root, "docs", "go.md"))
	if err != nil {
		t.Fatal(err)
	}
	example := regexp.MustCompile("(?s)```go\n(package shop\n.*?)```").FindSubmatch(page)
	if example == nil {
		t.Fatal("docs/go.md has no test of package shop")
	}
	env := os.Environ()
	run := func(dir string, command ...string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
		var problems strings.Builder
		cmd.Dir = dir
		cmd.Env = env
		cmd.Stderr = &problems
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%s: %v\n%s%s", command, err, out, &problems)
		}
		return strings.TrimSpace(string(out))
	}
	official := run(".", "go", "list", "-m", "-f", "{{.Path}} {{.Version}}", "github.com/rabbitmq/rabbitmq-stream-go-client")
	run(".", "go", "mod", "graph") // makes sure that the cache has every go.mod
	run(".", "go", "list", "-deps", "github.com/millrace/millrace/millracetest")
	cache, flags := run(".", "go", "env", "GOMODCACHE"), run(".", "go", "env", "GOFLAGS")

	repository, module := t.TempDir(), t.TempDir()
	env = append(env,
		"GOMODCACHE="+t.TempDir(), "GOFLAGS="+flags+" -mod=mod -modcacherw", "GOWORK=off", "GOTOOLCHAIN=local",
		"GOPROXY=file://"+cache+"/cache/download", "GONOPROXY=github.com/millrace", "GOSUMDB=off",
		"GIT_ALLOW_PROTOCOL=file", "GIT_CONFIG_GLOBAL="+os.DevNull, "GIT_CONFIG_COUNT=2",
		"GIT_CONFIG_KEY_0=url.file://"+repository+".insteadOf", "GIT_CONFIG_VALUE_0=https://github.com/millrace/millrace",
		"GIT_CONFIG_KEY_1=core.compression", "GIT_CONFIG_VALUE_1=0")
	run(repository, "git", "init", "-q")
	run(repository, "git", "--work-tree", root, "add", "-A") // also what is not committed yet
	run(repository, "git", "-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "-q", "-m", "snapshot")
	run(repository, "git", "tag", "v0.0.0")

	for name, text := range map[string]string{
		"go.mod":        "module example.com/shop\n\ngo 1.27.0\n\nrequire github.com/millrace/millrace v0.0.0\nrequire " + official + "\n",
		"shop_test.go":  string(example[1]),
		"ready_test.go": outsideTimer,
	} {
		if err := os.WriteFile(filepath.Join(module, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	out := run(module, "go", "test", "-count=1", "-v", "-timeout", hangs.String())
	ready := regexp.MustCompile(`ready after (\S+)`).FindStringSubmatch(out)
	if ready == nil || !strings.Contains(out, "--- PASS: TestOrders") {
		t.Fatalf("the tests did not run:\n%s", out)
	}
	took, err := time.ParseDuration(ready[1])
	t.Logf("FIGURE millracetest: a node is ready after %d ms; goal 1000 ms", took.Milliseconds())
	if err != nil || took > time.Second {
		t.Errorf("a node is ready after %s: %v", ready[1], err)
	}
}
