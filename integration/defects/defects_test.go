package defects

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/scaletest"
)

var (
	try     = flag.String("defects", "", "try the defects whose name or tests match this pattern; a single dot: all")
	seeds   = flag.String("defect-seeds", "1..10000", "seeds that the simulator gets for each defect")
	quick   = flag.Bool("defect-quick", false, "leave out the simulator for defects that have another test")
	results = flag.String("defect-results", "", "file to append results to; what is in it is not tried again")
)

// TestDefects builds each defect that -defects asks for and runs the tests that must
// notice it. Each defect must fit the code in any case, and FULL=1 tries those of the bucket.
func TestDefects(t *testing.T) {
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	wanted, err := regexp.Compile(*try)
	if err != nil {
		t.Fatal(err)
	}
	done := readResults(t)
	all, err := Read(root)
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range all {
		overlay, err := d.Overlay(root, t.TempDir())
		if err != nil {
			t.Errorf("%s: %v", d.Name, err)
			continue
		}
		// `make torture BROKEN=1` runs the entries for real clusters.
		d.Tests = slices.DeleteFunc(d.Tests, func(test string) bool { return strings.HasPrefix(test, "torture ") })
		for _, test := range d.Tests {
			key := d.Name + ": " + test
			asked := *try != "" && wanted.MatchString(key)
			routine := *try == "" && test == "bucket" && scaletest.Full()
			hasQuickerTest := *quick && test == "simulator" && len(d.Tests) > 1
			if due := asked || routine; !due || done[key] || hasQuickerTest {
				continue
			}
			begin := time.Now()
			seen, err := notice(root, overlay, test)
			took := time.Since(begin).Round(time.Second)
			if err != nil {
				t.Errorf("%s: %v (%s)", key, err, took)
				continue
			}
			fmt.Printf("FIGURE defect %s (%s): %.100s\n", key, took, seen)
			note(t, key)
		}
	}
}

// notice runs a test with the defect built in and returns what it says of it.
func notice(root, overlay, test string) (string, error) {
	env := append(os.Environ(), "OVERTAKE_HOURS=2")
	failure := func(pattern, dir string, arguments ...string) (string, error) {
		run := exec.Command("go", append([]string{"test", "-vet=off", "-count=1", "-timeout=0", "-failfast", "-overlay", overlay}, arguments...)...)
		run.Dir = filepath.Join(root, dir)
		run.Env = env
		out, err := run.CombinedOutput()
		line := regexp.MustCompile(`(?m)^.*(?:` + pattern + `).*$`).FindString(string(out))
		switch {
		case err == nil:
			return "", fmt.Errorf("not noticed")
		case line == "":
			return "", fmt.Errorf("failed by something else: %w\n%.2000s", err, out)
		}
		return strings.TrimSpace(line), nil
	}
	const failed = `_test\.go:\d+: |panic: |fatal error: `
	kind, name, _ := strings.Cut(test, " ")
	switch kind {
	case "script":
		return failure("violation: |panic: ", "replication/protocol", "-run", "^TestScripts$/^"+name+"$", ".", "-args", "-invariants")
	case "simulator":
		among := *seeds
		if name != "" {
			among = "1..100" // as in .ci/run
		}
		return failure(`seed \d+: `+name, "integration/sim", "-run", "^TestSeeds$", ".", "-args", "-once", "-failures", "1", "-seeds", among)
	case "whole": // the scheduler is not seeded, so one run can miss a narrow window
		return failure(`script \S+: `, "integration/whole", "-tags=synctests", "-count=10", "-run", "^TestScripts$/^"+name+"$", ".", "-args", "-all-scripts")
	case "seeds", "sites", "starts", "cuts":
		function := map[string]string{"seeds": "^TestSeeds$", "sites": "^TestSites$", "starts": "^TestStarts$", "cuts": "^TestCuts$"}[kind]
		return failure(`seed \d+: `+name, "integration/whole", "-tags=synctests", "-run", function, ".", "-args", "-seeds", "1..150", "-first-failure")
	case "kafka": // only CI's seeds, so that a change can't bring these defects in
		return failure(`seed \d+: `+name, "integration/whole", "-tags=synctests", "-run", "^TestKafkaSeeds$", ".", "-args", "-kafka-seeds", "1..6", "-first-failure")
	case "log": // the full walks take minutes, and most defects don't need them
		if seen, err := failure(failed, "segstore", "."); err == nil {
			return seen, nil
		}
		env = append(env, "FULL=1")
		if seen, err := failure(failed, "segstore", ".", "-args", "-exhaustive"); err == nil {
			return seen, nil
		}
		return failure(failed, "segstore", "-skip", "^TestCrash_|^TestFaults_", "./...")
	case "bucket":
		return failure(`simulation_test\.go:\d+: `, "bucket/saving", "-run", "^TestSimulation$", "-parallel=1", ".")
	case "package":
		return failure(failed, name, ".")
	case "differential", "kafka-differential":
		binary := filepath.Join(filepath.Dir(overlay), "millrace")
		if out, err := exec.Command("go", "-C", root, "build", "-overlay", overlay, "-o", binary, "./cmd/millrace").CombinedOutput(); err != nil {
			return "", fmt.Errorf("%w\n%s", err, out)
		}
		overlay = "" // only the node needs the defect
		env = append(env, "MILLRACE_BINARY="+binary, "RABBITMQ="+cmp.Or(os.Getenv("RABBITMQ"), filepath.Join(root, "build", "rabbitmq")))
		if kind == "kafka-differential" {
			return failure(`seed \d+, step \d+: `, "integration/cases/kafka", "-tags=cases", "-run", "^TestDifferential_againstRecordedAnswers$", ".")
		}
		return failure(`seed \d+ differs`, "integration/goclient", "-run", "^TestDifferential$", ".")
	case "nothing:":
		return "does no harm: " + name, nil
	}
	if function, ok := strings.CutSuffix(kind, ":"); ok {
		return failure(name, "integration/overtake", "-run", "^"+function+"$", ".")
	}
	return "", fmt.Errorf("no such kind of test")
}

func readResults(t *testing.T) map[string]bool {
	t.Helper()
	done := map[string]bool{}
	if *results == "" {
		return done
	}
	b, err := os.ReadFile(*results)
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(b)) {
		done[strings.TrimSpace(line)] = true
	}
	return done
}

func note(t *testing.T, key string) {
	t.Helper()
	if *results == "" {
		return
	}
	f, err := os.OpenFile(*results, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := fmt.Fprintln(f, key); err != nil {
		t.Fatal(err)
	}
}
