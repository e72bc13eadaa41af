package whole

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

var (
	allScripts = flag.Bool("all-scripts", false, "run the scripts in testdata/more too")
	logs       = flag.String("logs", "", "a folder that gets the nodes' log of each failed run")
)

const (
	// dirVariable makes the test binary run the script on its standard input, in that folder.
	dirVariable = "MILLRACE_WHOLE_DIR"
	// runTimeout is in real time. It ends a run that goes on for ever.
	runTimeout = 30 * time.Minute
	// logTail is how much of the log a failure shows.
	logTail = 6 << 10
)

// TestChild is the process of one run.
func TestChild(t *testing.T) {
	dir := os.Getenv(dirVariable)
	if dir == "" {
		t.Skip("the other tests start this one")
	}
	script, err := io.ReadAll(os.Stdin)
	if err != nil {
		t.Fatal(err)
	}
	exit := func(result Result) {
		_ = json.NewEncoder(os.Stdout).Encode(result) // the parent notices a missing result
		os.Exit(0)                                    // the nodes still run
	}
	tick := watchClock(stoppedAfter, func(stacks string) {
		fmt.Fprintln(os.Stderr, stacks)
		exit(Result{Violation: "the clock has stopped; the log has all goroutines, and these hold it:\n" + clockHolders(stacks)})
	})
	synctest.Test(t, func(*testing.T) {
		time.Sleep(time.Until(firstMoment))
		go func() {
			for range time.Tick(50 * time.Millisecond) {
				tick()
			}
		}()
		exit(Run(Script(script), dir, os.Stderr))
	})
}

// run carries out a script in a process of its own, and reports a violation.
func run(t *testing.T, name string, script Script) Result {
	dir, err := os.MkdirTemp("/dev/shm", "millrace-whole-") // a sync there costs no time
	if err != nil {
		dir = t.TempDir()
	}
	defer os.RemoveAll(dir)
	ctx, cancel := context.WithTimeout(t.Context(), runTimeout)
	defer cancel()
	var log bytes.Buffer
	child := exec.CommandContext(ctx, os.Args[0], "-test.run=^TestChild$")
	child.Env = append(os.Environ(), dirVariable+"="+dir, "GOMAXPROCS=1", "GOGC=400")
	child.Stdin = strings.NewReader(string(script))
	child.Stderr = &log
	child.Cancel = func() error { return child.Process.Signal(syscall.SIGQUIT) }
	var result Result
	if out, err := child.Output(); err != nil || json.Unmarshal(out, &result) != nil {
		result.Violation = fmt.Sprintf("the process has failed: %v: %s", err, out)
	}
	if state := child.ProcessState; state != nil {
		result.CPU = state.UserTime() + state.SystemTime()
	}
	if result.Violation == "" {
		return result
	}
	if *logs == "" {
		t.Errorf("%s: %s\n%s\nthe log ends with:\n%s", name, result.Violation, script, log.Bytes()[max(log.Len()-logTail, 0):])
		return result
	}
	t.Errorf("%s: %s\n%s", name, result.Violation, script)
	if err := os.WriteFile(filepath.Join(*logs, strings.ReplaceAll(name, " ", "-")+".log"), log.Bytes(), 0o644); err != nil {
		t.Error(err)
	}
	return result
}

// TestScripts runs the scripts of testdata. Those in testdata/more run in CI.
func TestScripts(t *testing.T) {
	files, _ := filepath.Glob("testdata/*.txt") // the patterns are valid
	if more, _ := filepath.Glob("testdata/more/*.txt"); *allScripts {
		files = append(files, more...)
	}
	for _, file := range files {
		name := strings.TrimSuffix(filepath.Base(file), ".txt")
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			result := run(t, "script "+name, Script(text))
			if want := strings.Contains(string(text), "# Only M1 applies"); result.Violation == "" && want != (result.Exempt != "") {
				t.Errorf("the script should say whether only M1 applies; the run says %q", result.Exempt)
			}
		})
	}
}
