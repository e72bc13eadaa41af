//go:build cases

package upgrades

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// Every command, flag, setting, route and metric that the last release's binary has is still there.
// TestAPI of package client does the same for the public Go names.
func TestReleases_keepTheirNames(t *testing.T) {
	t.Parallel()
	program, err := harness.Binary()
	harness.Must(t, err)
	now := namesOf(t, program, harness.Start(t))
	if isHidden(program, "millrace-dev --never-released") || isHidden(program, "millrace-super-never") {
		t.Fatal("the test takes an unknown name for a hidden one")
	}
	release := harness.LastRelease
	for kind, names := range namesOf(t, release.Binary(t), release.Start(t)) {
		if len(names) < 20 {
			t.Errorf("the test finds only these %s: %q", kind, names)
		}
		for _, name := range names {
			if slices.Contains(now[kind], name) {
				continue
			}
			if mayHide := kind == "flags" || kind == "commands"; !mayHide || !isHidden(program, name) {
				t.Errorf("the %s lack %q", kind, name)
			}
		}
	}
}

// isHidden finds the commands and flags that work although the help hides them. name is a manual page, perhaps with a flag.
func isHidden(program, name string) bool {
	page, flag, hasFlag := strings.Cut(name, " ")
	command := strings.Split(page, "-")[1:]
	args := append(slices.Clone(command), "--help")
	if hasFlag {
		args = append(args, flag+"=1")
	}
	out, _ := exec.Command(program, args...).CombinedOutput() // a flag may refuse the value
	return strings.Contains(string(out), "usage: millrace "+strings.Join(command, " ")) || strings.Contains(string(out), `invalid argument "1" for`)
}

// namesOf asks a binary and its running node what they offer.
func namesOf(t *testing.T, program string, n *harness.Node) map[string][]string {
	t.Helper()
	names := map[string][]string{}
	manual := t.TempDir()
	harness.Must(t, exec.Command(program, "generate", "man", manual).Run())
	pages, err := os.ReadDir(manual)
	harness.Must(t, err)
	for _, page := range pages {
		text, err := os.ReadFile(filepath.Join(manual, page.Name()))
		harness.Must(t, err)
		command := strings.TrimSuffix(page.Name(), ".1")
		names["commands"] = append(names["commands"], command)
		for _, flag := range manualFlag.FindAllSubmatch(text, -1) {
			for _, spelling := range flag[1:] {
				names["flags"] = append(names["flags"], command+" "+string(spelling))
			}
		}
	}
	settings, err := exec.Command(program, "generate", "config").Output()
	harness.Must(t, err)
	names["settings"] = nested(string(settings), `^\[(\S+)\]$`, `^#(\w+) = `)
	names["routes"] = nested(n.Request("GET", "/api/v1/openapi.yaml", nil).Want(t, 200), `^  (/\S*):`, `^    (get|put|post|delete|patch):`)
	names["metrics"] = metricNames(t, n)
	return names
}

var manualFlag = regexp.MustCompile(`(?m)^(?:\\fB(-\w)\\fP, )?\\fB(--[\w-]+)\\fP`)

// nested lists each line that matches item, under the last line that matched heading.
func nested(text, heading, item string) (names []string) {
	isHeading, isItem := regexp.MustCompile(heading), regexp.MustCompile(item)
	under := ""
	for line := range strings.SplitSeq(text, "\n") {
		if found := isHeading.FindStringSubmatch(line); found != nil {
			under = found[1]
		} else if found := isItem.FindStringSubmatch(line); found != nil {
			names = append(names, under+" "+found[1])
		}
	}
	return names
}

// metricNames lists the metrics with their types, of a node that has a stream and a consumer.
func metricNames(t *testing.T, n *harness.Node) (names []string) {
	t.Helper()
	conn := rig.Dial(t, n)
	harness.Must(t, conn.Create(t.Context(), "s", nil))
	n.Publish(t, "s", []byte("a"))
	harness.Must(t, conn.StoreOffset("r", "s", 0))
	for _, path := range []string{"/metrics", "/metrics/streams"} {
		for line := range strings.Lines(n.Request("GET", path, nil).Want(t, 200)) {
			if name, ok := strings.CutPrefix(line, "# TYPE millrace_"); ok {
				names = append(names, path+" "+strings.TrimSpace(name))
			}
		}
	}
	return names
}
