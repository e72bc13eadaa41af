//go:build cases

package streams

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
)

// The running examples of the guides on offsets and filters print what the guides show.
func TestGuides_examplesPrintWhatTheyShow(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"offsets.md", "filters.md"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			page, err := os.ReadFile("../../../docs/" + name)
			harness.Must(t, err)
			run := shellOn(t, harness.Start(t))
			compared := 0
			for _, block := range regexp.MustCompile("(?s)```(sh|console)\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
				if block[1] == "sh" {
					run(block[2])
					continue
				}
				for _, step := range regexp.MustCompile(`(?m)^\$ `).Split(block[2], -1)[1:] {
					command, shown, _ := strings.Cut(step, "\n")
					pattern := strings.ReplaceAll(regexp.QuoteMeta(shown), "…", ".*") // output that the guide leaves out
					if got := run(command); !regexp.MustCompile(`(?s)\A` + pattern + `\z`).MatchString(got) {
						t.Errorf("%s prints\n%sbut the guide shows\n%s", command, got, shown)
					}
					compared++
				}
			}
			if compared == 0 {
				t.Error("the guide shows no command with its output")
			}
		})
	}
}

// shellOn returns a function that runs a script whose commands reach the node, and returns all its output.
func shellOn(t *testing.T, n *harness.Node) func(script string) string {
	binary, err := harness.Binary()
	harness.Must(t, err)
	dir := t.TempDir()
	harness.Must(t, os.Symlink(binary, filepath.Join(dir, "millrace")))
	return func(script string) string {
		shell := exec.CommandContext(t.Context(), "sh", "-ec", script)
		shell.Dir = dir
		shell.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "MILLRACE_ADDR="+n.HTTP, "MILLRACE_STREAM="+n.Stream)
		out, err := shell.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
		return string(out)
	}
}
