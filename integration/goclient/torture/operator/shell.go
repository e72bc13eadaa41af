package operator

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/history"
)

const (
	// callTimeout is a command's --timeout. It is shorter than a fault, so that an operator who has
	// asked a sick node can try another one.
	callTimeout = 4 * time.Second
	// commandTimeout ends a command that makes many slow calls.
	commandTimeout = 5 * callTimeout
)

// refusals are the exit codes for "not found", "conflicts" and "would lose data".
var refusals = []int{3, 4, 7}

// shell runs commands and records them.
type shell struct {
	t        testing.TB
	program  string
	recorder *history.Recorder
	nodes    *roster
}

func newShell(t testing.TB, program string, recorder *history.Recorder) *shell {
	return &shell{t: t, program: program, recorder: recorder, nodes: &roster{}}
}

// command is a history.Command in progress. Its result is Fail until it has run.
type command struct {
	history.Command
	shell *shell
	at    node
	words []string
}

// begin prepares a command. Its first two words are its name.
func (sh *shell) begin(at node, stream string, words ...string) *command {
	return &command{shell: sh, at: at, words: words, Command: history.Command{
		Name: strings.Join(words[:2], " "), Line: strings.Join(words, " "), Node: at.name, Stream: stream,
		Start: sh.recorder.Now(), Result: history.Fail,
	}}
}

// dryRun reports whether the dry run has passed without a warning. The operator accepts the notes that describe its own
// request: that max-age deletes messages, what it replaces, and what an operator policy caps.
func (c *command) dryRun(answer any) bool {
	if c.execute(answer, "--dry-run") != history.OK {
		return false
	}
	return !slices.ContainsFunc(slices.Collect(strings.Lines(c.Said)), func(line string) bool { return !expectedNote.MatchString(line) })
}

var expectedNote = regexp.MustCompile(`max-age|^note: this changes |^note: operator policy .* keeps `)

// run reports whether the command has ended with exit 0.
func (c *command) run(flags ...string) bool {
	c.Result = c.execute(nil, flags...)
	c.End = c.shell.recorder.Now()
	return c.Result == history.OK
}

func (c *command) record() {
	c.End = cmp.Or(c.End, c.shell.recorder.Now())
	c.shell.recorder.Record(history.Event{Command: &c.Command})
}

func (c *command) execute(answer any, flags ...string) history.Result {
	ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
	defer cancel()
	args := slices.Concat(c.words, flags, []string{"-o", "json", "--addr", c.at.http, "--timeout", callTimeout.String()})
	process := exec.CommandContext(ctx, c.shell.program, args...)
	var said strings.Builder
	process.Stderr = &said
	out, err := process.Output()
	c.Said = strings.TrimSpace(said.String())
	if err == nil && answer != nil {
		err = json.Unmarshal(out, answer)
	}
	switch code := process.ProcessState.ExitCode(); {
	case err == nil:
		return history.OK
	case slices.Contains(refusals, code):
		return history.Fail
	case code == 0 || code == 2 || process.ProcessState == nil: // 2 is wrong usage, or a panic
		c.shell.t.Errorf("millrace %s: %v\n%s%s", strings.Join(args, " "), err, out, c.Said)
	}
	return history.Unknown
}

var errMissing = errors.New("not found")

// get calls the HTTP API. The operator only looks this way, which saves the start of a process.
func (n node) get(path string, into any) error {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, n.http+"/api/v1"+path, nil)
	if err != nil {
		return err
	}
	request.SetBasicAuth("guest", "guest")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	switch response.StatusCode {
	case http.StatusOK:
		return json.NewDecoder(response.Body).Decode(into)
	case http.StatusNotFound:
		return fmt.Errorf("node %s: GET %s: %w", n.name, path, errMissing)
	}
	return fmt.Errorf("node %s: GET %s: %s", n.name, path, response.Status)
}

func streamPath(stream string) string { return "/streams/%2F/" + stream }
