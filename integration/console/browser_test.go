package console

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
)

// install fetches the npm packages, and Debian's Chromium if it is missing and the user is
// root. It returns the browser's path.
var install = sync.OnceValues(func() (string, error) {
	chromium := cmp.Or(os.Getenv("CHROMIUM"), "chromium")
	steps := [][]string{{"npm", "install", "--no-package-lock", "--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline"}}
	if _, err := exec.LookPath(chromium); err != nil && os.Geteuid() == 0 {
		steps = append(steps, []string{"apt-get", "update"}, []string{"apt-get", "install", "-y", "--no-install-recommends", "chromium", "fonts-liberation"})
	}
	for _, step := range steps {
		if out, err := exec.Command(step[0], step[1:]...).CombinedOutput(); err != nil {
			return "", fmt.Errorf("%q: %w\n%s", step, err, out)
		}
	}
	return exec.LookPath(chromium)
})

// A browser runs the steps that the scripts in testdata export.
type browser struct {
	t        *testing.T
	requests *json.Encoder
	answers  *json.Decoder
}

// installed returns the browser's path, once the tools are there.
func installed(t *testing.T) string {
	t.Helper()
	if os.Getenv("CONSOLE") == "" {
		t.Skip("set CONSOLE=1 to run the tests in Chromium")
	}
	chromium, err := install()
	harness.Must(t, err)
	return chromium
}

func startBrowser(t *testing.T) *browser {
	t.Helper()
	driver := exec.Command("node", "testdata/driver.js", installed(t))
	driver.Stderr = os.Stderr
	in, err := driver.StdinPipe()
	harness.Must(t, err)
	out, err := driver.StdoutPipe()
	harness.Must(t, err)
	harness.Must(t, driver.Start())
	t.Cleanup(func() {
		harness.Must(t, in.Close())
		harness.Must(t, driver.Wait())
	})
	return &browser{t, json.NewEncoder(in), json.NewDecoder(out)}
}

// do runs a step and returns its result.
func (b *browser) do(step string, args ...any) []string {
	b.t.Helper()
	var answer struct {
		Error  string
		Result []string
	}
	harness.Must(b.t, b.requests.Encode(append([]any{step}, args...)))
	harness.Must(b.t, b.answers.Decode(&answer))
	if answer.Error != "" {
		b.t.Errorf("%s: %s", step, answer.Error)
	}
	return answer.Result
}

func dial(t *testing.T, n *harness.Node, name string) *client.Conn {
	t.Helper()
	conn, err := client.Dial(t.Context(), client.Config{Addr: n.Stream, Name: name})
	harness.Must(t, err)
	t.Cleanup(conn.Abort)
	return conn
}

// publish sends messages and waits for their confirms. The publisher stays open.
func publish(t *testing.T, conn *client.Conn, stream, reference string, messages ...[]byte) *client.Publisher {
	t.Helper()
	pub, err := conn.DeclarePublisher(t.Context(), client.PublisherConfig{Stream: stream, Reference: reference})
	harness.Must(t, err)
	for _, message := range messages {
		_, err := pub.Publish(message)
		harness.Must(t, err)
	}
	harness.Must(t, pub.Drain(t.Context()))
	return pub
}

func numbered(count int) (messages [][]byte) {
	for i := range count {
		messages = append(messages, client.WrapData(nil, fmt.Appendf(nil, `{"order":%d,"status":"paid"}`, i)))
	}
	return messages
}
