package harness

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/segstore/chunk"
)

// invariantPattern finds what makes a failure final in CI.
var invariantPattern = regexp.MustCompile(`(?m)(?:^|[ (])([ILMPRVW][0-9]{1,2}): `)

// wantInvariant checks the first invariant that a failure names. An empty want stands for none.
func wantInvariant(t *testing.T, name string, failure any, want string) {
	t.Helper()
	got := ""
	if match := invariantPattern.FindStringSubmatch(fmt.Sprint(failure)); match != nil {
		got = match[1]
	}
	if got != want {
		t.Errorf("%s: the failure names %q, want %q: %v", name, got, want, failure)
	}
}

// recorder keeps a test's failures and its cleanup.
type recorder struct {
	testing.TB
	failures string
	cleanup  func()
}

func (r *recorder) Cleanup(f func())                  { r.cleanup = f }
func (r *recorder) Errorf(format string, args ...any) { r.failures += fmt.Sprintf(format, args...) }
func (r *recorder) Fatalf(format string, args ...any) { r.Errorf(format, args...) }

func TestViolations_ofAnUnfinishedReading(t *testing.T) {
	for _, row := range []struct {
		name            string
		offset, counter uint64 // of the record after message 2 at offset 0
		want            string
	}{
		{"the next message", 1, 3, ""},
		{"never sent", 1, 4, "V2"},
		{"doubled", 1, 2, "V4"},
		{"reordered", 1, 1, "V7"},
		{"skipped", 2, 3, "V10"},
	} {
		ledger := NewLedger()
		ledger.Sent(1, 3)
		reading := ledger.Read()
		test := &recorder{TB: t}
		ReportAtEnd(test, reading.Problems)
		reading.Record(0, AppendMessage(nil, 1, 2, 0))
		reading.Record(row.offset, AppendMessage(nil, 1, row.counter, 0))
		test.cleanup()
		wantInvariant(t, row.name, test.failures, row.want)
	}
}

func TestViolations_ofTraffic(t *testing.T) {
	for _, row := range []struct {
		name             string
		offset, sequence uint64 // as the next leader answers them
		want             string
	}{
		{"nothing lost", 3, 5, ""},
		{"an offset lost within the window", 2, 5, ""},
		{"an older offset lost", 1, 5, "V13"},
		{"an offset that nobody stored", 4, 5, "V13"},
		{"a sequence lost", 3, 4, "V15"},
	} {
		now := time.Now()
		f := &Traffic{stream: "s", stores: storer{sent: 3, taken: []taken{{now.Add(-time.Second), 2}, {now, 3}}}}
		f.Killed(now)
		f.stores.judge(row.offset, f)
		p := &trafficPublisher{Traffic: f, highest: 5}
		p.judge(row.sequence)
		wantInvariant(t, row.name, f.Problems(), row.want)
	}
}

func TestViolations_ofAFailedRead(t *testing.T) {
	for err, want := range map[error]string{
		context.DeadlineExceeded: "V10", client.ErrStreamUnavailable: "V10", chunk.ErrDataCRC: "V2", context.Canceled: "", io.EOF: "",
	} {
		wantInvariant(t, err.Error(), ReadFailure(fmt.Errorf("read: %w", err)), want)
	}
}

func TestViolations_ofACommand(t *testing.T) {
	for _, row := range []struct {
		outcome Outcome
		want    string
	}{
		{Outcome{line: "millrace consume s", Out: "a\nb\n"}, ""},
		{Outcome{line: "millrace consume s", Out: "a\n"}, "V10"},
		{Outcome{line: "millrace consume s", Code: 6}, ""},
		{Outcome{line: "millrace bucket verify", Code: 6}, ""},
		{Outcome{line: "millrace bucket verify", Code: exitDegraded}, "V20"},
	} {
		test := &recorder{TB: t}
		row.outcome.t = test
		row.outcome.WantData("V10", "a\nb\n")
		wantInvariant(t, row.outcome.String(), test.failures, row.want)
	}
}
