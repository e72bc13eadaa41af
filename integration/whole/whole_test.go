package whole

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

var (
	seeds      = flag.String("seeds", "", "the seeds that TestSeeds and TestSites run: 7, or 1..1500")
	budget     = flag.Duration("seeds-for", 0, "start no seed after this time")
	allScripts = flag.Bool("all-scripts", false, "run the scripts in testdata/more too")
	logs       = flag.String("logs", "", "a folder that gets the nodes' log of each failed run")
)

const (
	// dirVariable makes the test binary run the script on its standard input, in that folder.
	dirVariable = "MILLRACE_WHOLE_DIR"
	// runTimeout is in real time. It ends a run whose virtual clock has stopped.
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
	synctest.Test(t, func(t *testing.T) {
		if err := json.NewEncoder(os.Stdout).Encode(Run(Script(script), dir, os.Stderr)); err != nil {
			t.Fatal(err)
		}
		os.Exit(0) // the nodes still run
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

func TestSeeds(t *testing.T) {
	sum := runSeeds(t, Generate)
	fmt.Printf("FIGURE whole nodes: %d seeds from %d on, %d failed, %d checked by M1 alone; %d confirmed messages, %d changes of definitions, %d quorums; %v of virtual time\n",
		sum.runs, sum.first, sum.failed, sum.exempt, sum.Confirmed, sum.Definitions, sum.Quorums, sum.Took.Round(time.Second))
	if sum.runs >= 20 && 2*sum.exempt > sum.runs {
		t.Error("most seeds break the assumptions of M2 to M5, so they check too little")
	}
}

func TestSites(t *testing.T) {
	sum := runSeeds(t, GenerateSites)
	fmt.Printf("FIGURE two sites: %d seeds from %d on, %d failed; %d confirmed messages; steps: %s; %v of virtual time\n",
		sum.runs, sum.first, sum.failed, sum.Confirmed, strings.TrimPrefix(fmt.Sprint(sum.Moves), "map"), sum.Took.Round(time.Second))
}

func runSeeds(t *testing.T, generate func(seed uint64) Script) *totals {
	if *seeds == "" {
		t.Skip("make whole runs seeds")
	}
	from, to, _ := strings.Cut(*seeds, "..")
	var first, last uint64
	if _, err := fmt.Sscan(from+" "+cmp.Or(to, from), &first, &last); err != nil {
		t.Fatalf("-seeds %s: %v", *seeds, err)
	}
	sum := &totals{first: first, Result: Result{Moves: map[string]int{}}}
	var workers sync.WaitGroup
	next := make(chan uint64)
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for seed := range next {
				sum.add(run(t, fmt.Sprint("seed ", seed), generate(seed)))
			}
		})
	}
	for seed, began := first, time.Now(); seed <= last && (*budget == 0 || time.Since(began) < *budget); seed++ {
		next <- seed
	}
	close(next)
	workers.Wait()
	return sum
}

type totals struct {
	first uint64
	mu    sync.Mutex // guards all below
	Result
	runs, failed, exempt int
}

func (s *totals) add(r Result) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.runs++
	if r.Violation != "" {
		s.failed++
	} else if r.Exempt != "" {
		s.exempt++
	}
	s.Confirmed += r.Confirmed
	s.Definitions += r.Definitions
	s.Quorums += r.Quorums
	for verb, count := range r.Moves {
		s.Moves[verb] += count
	}
	s.Took += r.Took
}
