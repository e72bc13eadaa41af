package clients

import (
	"os"
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// codeOf returns a page's first block in a language, with its address replaced.
func codeOf(t *testing.T, page, language, address, with string) string {
	t.Helper()
	text, err := os.ReadFile("../../" + page)
	harness.Must(t, err)
	_, rest, _ := strings.Cut(string(text), "```"+language+"\n")
	code, _, _ := strings.Cut(rest, "```")
	if !strings.Contains(code, address) {
		t.Fatalf("%s has no %s block with %s", page, language, address)
	}
	return strings.Replace(code, address, with, 1)
}

// pythonOf returns a command that runs the first Python block of a page, with its address replaced.
func pythonOf(t *testing.T, page, address, with string) []string {
	t.Helper()
	return []string{"env", "PYTHONPATH=lib", "python3", "-u", "-c", codeOf(t, page, "python", address, with)}
}

func TestDocs_readmePublishesFromPython(t *testing.T) {
	skipUnlessChosen(t, "python")
	n := harness.Start(t)
	rig.WantCommand(t, n, "stream create orders", 0, "created")
	run(t, build(t, "python", pipInstall), pythonOf(t, "README.md", `"localhost"`, `"localhost", `+portOf(t, n.Stream))...)
	rig.WantCommand(t, n, "consume orders --offset first --count 1", 0, "hello")
}

func TestDocs_pikaPublishesAndConsumes(t *testing.T) {
	skipUnlessChosen(t, "pika")
	command := pythonOf(t, "docs/clients.md", "@localhost", "@"+startWithAMQP(t).AMQP)
	language{name: "pika", build: pipInstall, command: command}.install(t).start(t, "the example").expect("0 b'hello'")
}
