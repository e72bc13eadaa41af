package ci

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
)

const (
	rerun       = "scripts/rerun.sh go test -vet=off -count 1 -- ./integration/cases/..."
	failsAlways = "late|late|late|late"
)

// readingError returns what the harness's ledger says about a stream that should hold messages 1 and 2.
// Each record is an offset and a message's number.
func readingError(records ...[2]uint64) string {
	ledger := harness.NewLedger()
	ledger.Sent(1, 2)
	ledger.Confirmed(1, 1)
	ledger.Confirmed(1, 2)
	reading := ledger.Read()
	for _, record := range records {
		reading.Record(record[0], harness.AppendMessage(nil, 1, record[1], 0))
	}
	return reading.End().Error()
}

func TestRerun(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		name        string
		a, alike, b string // what the three cases do; see testdata/module.txtar
		code        int
		runsOfA     int
		unsteady    int
	}{
		{name: "all pass", runsOfA: 1},
		{name: "one fails once", a: "late", alike: "pass|must not run again", runsOfA: 4, unsteady: 1},
		{name: "two fail once", a: "late", b: "late", runsOfA: 4, unsteady: 2},
		{name: "words that resemble invariants", a: "P99: 7 ms, S3: slow, IPV4: none", runsOfA: 4, unsteady: 1},
		{name: "three fail once", a: "late", alike: "late", b: "late", code: 1, runsOfA: 1},
		{name: "one always fails", a: failsAlways, code: 1, runsOfA: 2},
		{name: "the second always fails", a: "late", b: failsAlways, code: 1, runsOfA: 4, unsteady: 1},
		{name: "the last rerun fails", a: "late|pass|pass|late", code: 1, runsOfA: 4},
		{name: "a rerun skips", a: "late|pass|skip", code: 1, runsOfA: 4},
		{name: "a lost message", a: readingError([2]uint64{0, 1}), code: 1, runsOfA: 1},
		{name: "a doubled message", a: readingError([][2]uint64{{0, 1}, {1, 2}, {2, 2}}...), code: 1, runsOfA: 1},
		{name: "a skipped offset", a: readingError([][2]uint64{{0, 1}, {2, 2}}...), code: 1, runsOfA: 1},
		{name: "reordered messages", a: readingError([][2]uint64{{0, 2}, {1, 1}}...), code: 1, runsOfA: 1},
		{name: "an invariant in a list, beside binary data", a: "late", b: "\xff [R3: gone]", code: 1, runsOfA: 1},
		{name: "a case panics", a: "crash", code: 1, runsOfA: 1},
		{name: "a node panics", a: "log of the node:\npanic: index out of range", code: 1, runsOfA: 1},
		{name: "a node has a fatal error", a: "stderr: fatal error: concurrent map writes", code: 1, runsOfA: 1},
		{name: "a data race", a: "WARNING: DATA RACE", code: 1, runsOfA: 1},
		{name: "an exit leaves a case out", a: "late", alike: "exit", code: 1, runsOfA: 1},
		{name: "a kill leaves a case out", a: "late", alike: "kill", code: 1, runsOfA: 1},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			c := newCheckout(t)
			out := c.run(rerun, row.code, "TestA="+row.a, "TestAlike="+row.alike, "TestB="+row.b)
			if runs := c.runsOf("TestA"); runs != row.runsOfA {
				t.Errorf("TestA ran %d times, want %d:\n%s", runs, row.runsOfA, out)
			}
			if got := strings.Count(out, "UNSTEADY example/integration/cases Test"); got != row.unsteady {
				t.Errorf("%d cases are unsteady, want %d:\n%s", got, row.unsteady, out)
			}
		})
	}
}

// A case that fails by chance excuses no fault of another package.
func TestRerun_besideABrokenPackage(t *testing.T) {
	t.Parallel()
	for want, body := range map[string]string{"[build failed]": "undefined()", "test timed out": "select {}"} {
		c := newCheckout(t)
		c.write("integration/cases/other/other_test.go", `package other; import "testing"; func TestOther(*testing.T) { `+body+` }`)
		wantParts(t, c.run(strings.Replace(rerun, " -- ", " -timeout 1s -- ", 1), 1, "TestA=late"), want, "is final")
	}
}
