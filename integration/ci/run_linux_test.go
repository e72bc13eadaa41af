package ci

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The verdict on a case passes through the real go command and the Makefile, and becomes the run's.
func TestRun_verdictOnACase(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		does string
		code int
		want string
	}{
		{"late", 0, "UNSTEADY example/integration/cases TestA "},
		{failsAlways, 1, "TestA failed again"},
		{readingError([2]uint64{0, 1}), 1, "V1: 1 confirmed messages"},
	} {
		_, report, _ := strings.Cut(newCheckout(t).run(".ci/run cases", row.code, "TestA="+row.does), "=== figures")
		wantParts(t, report, row.want)
	}
}

// newMockedCheckout replaces the programs that the steps call. They print their arguments, and fail
// if those match the pattern in FAILS.
func newMockedCheckout(t *testing.T) checkout {
	c := newCheckout(t)
	c.mock(`call="${0##*/} $*"; echo "called FULL=$FULL $call"; case $call in $FAILS) exit 1 ;; esac`,
		"mocks/go", "scripts/lint.sh", "scripts/race.sh", "scripts/bench.sh", "build/torture.test")
	c.mock(`shift 2; exec "$@"`, "mocks/chrt", "mocks/nice") // a busy machine would starve the steps
	return c
}

// stepsThat returns the steps that the report lists as "passed" or as "FAILED".
func stepsThat(result, out string) (names []string) {
	for _, match := range regexp.MustCompile(`(?m)^([a-z-]+) +`+result).FindAllStringSubmatch(out, -1) {
		names = append(names, match[1])
	}
	return names
}

func calls(out string) []string {
	return regexp.MustCompile(`(?m)^called .*`).FindAllString(out, -1)
}

func TestRun_formsHaveTheSameSteps(t *testing.T) {
	t.Parallel()
	c := newMockedCheckout(t)
	small := c.run(".ci/run", 0)
	full := c.run(".ci/run full", 0)
	if !slices.Equal(stepsThat("passed", small), stepsThat("passed", full)) {
		t.Errorf("the default form runs %v, and the full one %v", stepsThat("passed", small), stepsThat("passed", full))
	}
	wantParts(t, small, "called FULL= go test -count 1 -timeout 15m ./...")
	wantParts(t, full, "called FULL=1 go test -count 1 -timeout 15m ./...")
	if timed := regexp.MustCompile(`-seeds-for [^0].*`).FindString(small + full); timed != "" {
		t.Errorf("the machine's speed chooses the seeds: %s", timed)
	}
}

func TestRun_ignoresOptionsOfMakeInTheEnvironment(t *testing.T) {
	t.Parallel()
	c := newMockedCheckout(t)
	want := calls(c.run(".ci/run", 0))
	got := calls(c.run(".ci/run", 0, "FULL=1", "SEED=7", "FOR=1s", "OF=disks", "RUN=none", "NODES=30", "MAKEFLAGS=-- SEED=8"))
	if !slices.Equal(got, want) {
		t.Errorf("the run calls\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestRun_fitsTheCasesToTheCores(t *testing.T) {
	t.Parallel()
	c := newMockedCheckout(t)
	wantParts(t, c.run(".ci/run cases", 0, "CORES=1"), " -parallel 4 ")
	wantParts(t, c.run(".ci/run cases", 0, "CORES=2"), " -parallel 8 ")
	wantParts(t, c.run(".ci/run full cases", 0, "CORES=2"), " -parallel 4 ")
}

func TestRun_aFailedStepHidesNoOther(t *testing.T) {
	t.Parallel()
	c := newMockedCheckout(t)
	all := stepsThat("passed", c.run(".ci/run", 0))
	for want, call := range map[string]string{
		"build speed": "go build *", "test": "go test -count 1 * ./...", "lint": "lint.sh *", "torture": "torture.test *", "speed": "bench.sh *",
	} {
		out := c.run(".ci/run", 1, "FAILS="+call)
		failed := stepsThat("FAILED", out)
		if strings.Join(failed, " ") != want || len(stepsThat("passed", out)) != len(all)-len(failed) {
			t.Errorf("want %s to fail, and all other steps to pass:\n%s", want, out)
		}
	}
}

func TestRun_oneStep(t *testing.T) {
	t.Parallel()
	c := newMockedCheckout(t)
	for args, want := range map[string]string{"lint": "lint", "full torture": "install build torture", "sites sim sites": "sites sim"} {
		if got := strings.Join(stepsThat("passed", c.run(".ci/run "+args, 0)), " "); got != want {
			t.Errorf("%q runs %q, want %q", args, got, want)
		}
	}
	out := c.run(".ci/run lint tortrue", 2)
	wantParts(t, out, "tortrue", "torture")
	if len(calls(out)) > 0 {
		t.Errorf("a mistyped name runs steps:\n%s", out)
	}
}

func TestRun_refusesASecondRun(t *testing.T) {
	t.Parallel()
	c := newMockedCheckout(t)
	c.mock(`.ci/run sim; echo "the second run ends with $?"`, "scripts/lint.sh")
	wantParts(t, c.run(".ci/run lint", 0), "the second run ends with 2")
}

func TestRun_keepsTheListOfUnsteadyTests(t *testing.T) {
	t.Parallel()
	c := newCheckout(t)
	c.run(".ci/run cases", 0, "TestA=late")
	c.run(".ci/run cases", 0)
	wantParts(t, c.run("cat build/ci/unsteady.log", 0), "TestA")
}

func TestRun_reportsHowACrashBegan(t *testing.T) {
	t.Parallel()
	c := newMockedCheckout(t)
	c.mock(`echo "$CRASH"; seq 500; printf 'FAIL\texample\t1s\n'; exit 1`, "scripts/race.sh")
	for _, crash := range []string{"panic: on purpose", "SIGSEGV: segmentation violation", "ThreadSanitizer: CHECK failed"} {
		_, report, _ := strings.Cut(c.run(".ci/run race", 1, "CRASH="+crash), "=== results")
		wantParts(t, report, crash)
	}
}
