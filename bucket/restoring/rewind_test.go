package restoring

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// The consumer of orders gets no offset that is newer than the messages of invoices.
func TestAlign(t *testing.T) {
	t.Parallel()
	const (
		both   = "manifest 0 orders=1 invoices=2; "
		orders = "cut 30 0 0 3; cut 50 0 0 5; cut 100 0 0 10; stream 2 invoices; "
	)
	for name, row := range map[string]struct {
		folder    string
		damaged   bool // the restore point of time 50
		offset    chunk.Offset
		behind    int
		overtaken int
	}{
		"invoices lags":              {folder: both + orders + "cut 60 0 0 5; lease 20 20; manifest 110 orders=1 invoices=2", offset: 4},
		"that offset is damaged":     {folder: both + orders + "cut 60 0 0 5; lease 110 60", damaged: true, offset: 2},
		"invoices is idle":           {folder: both + orders + "cut 10 0 0 1; lease 110 110", offset: 9},
		"a stream may be unknown":    {folder: both + orders + "cut 120 0 0 9; lease 40 40", offset: 2},
		"the consumer is newer":      {folder: both + orders + "cut 10 0 0 1; lease 110 20", offset: tracking.AtStart},
		"and retention has advanced": {folder: both + "cut 100 6 6 10; stream 2 invoices; cut 10 0 0 1; lease 110 20", offset: 5, overtaken: 1},
		"they were deleted before":   {folder: both + "cut 20 0 0 3; cut 30 6 6 7; cut 100 6 6 10; stream 2 invoices; cut 60 0 0 5; lease 110 60", offset: 6},
		"its messages are deleted":   {folder: both + "cut 30 0 0 3; cut 100 6 6 10; stream 2 invoices; cut 60 0 0 5; lease 110 60", offset: 5, overtaken: 1},
		"invoices is halted":         {folder: "manifest 0 orders=1 invoices=2!why; " + orders + "cut 10 0 0 1; lease 110 10", offset: 9, behind: 1},
		"invoices has no object":     {folder: both + orders + "lease 110 0", offset: 9, behind: 1},
		"no lease":                   {folder: both + orders + "cut 10 0 0 1", offset: 9, behind: 2},
	} {
		f := write(t, row.folder)
		state, err := (&Source{folder: f}).State(t.Context(), Query{Bounds: everything})
		f.must(err)
		aligned, err := state.Align(t.Context())
		f.must(err)
		p, err := state.Plan(t.Context(), state.Streams[0])
		f.must(err)
		if row.damaged {
			f.put(p.restorePoints[1].restorePoint.Key(), []byte("damaged"))
		}
		p.LimitOffsets(aligned.Time)
		c, err := p.Scan(t.Context(), func(*archive.Chunk) error { return nil })
		f.must(err)
		if c.Next != 10 || c.Offsets[0].Offset != row.offset || len(aligned.Behind) != row.behind || len(p.Offsets.Overtaken) != row.overtaken {
			t.Errorf("%s: messages up to %d, %v and %+v", name, c.Next, c.Offsets, aligned)
		}
		if start, resumes := c.Starts.Kafka.Before, c.Offsets[0].ResumesAt(); max(start, c.First) != resumes {
			t.Errorf("R6: %s: the stream starts at %d, and its consumer resumes at %d", name, start, resumes)
		}
	}
}

// Offsets come neither from beyond a mirror's rewind point, nor from inside an outage.
func TestAlign_mirrorsAndOutages(t *testing.T) {
	t.Parallel()
	const (
		invoices = "stream 2 invoices; cut 60 0 0 5; lease 110 60"
		lost     = "cut 50 0 0 5; cut 100 0 0 10; outage 60 200; "
		replaced = lost + "epoch 2; cut 300 0 0 12; stream 2 invoices; cut 60 0 0 5; cut 300 0 0 6; lease 400 400"
	)
	for name, row := range map[string]struct {
		folder string
		until  chunk.Timestamp
		want   string // the offset, whether it may be ahead, and up to when the folder is complete
	}{
		"the rewind point of that time": {"mirror 2 1; cut 50 0 0 5; mirror 8 0; cut 100 0 0 10; " + invoices, 500, "2 false 60"},
		"an incomplete rewind point":    {"mirror 2 0; cut 50 0 0 5; mirror 8 1; cut 100 0 0 10; " + invoices, 500, "2 true 60"},
		"a rewind point beyond the end": {"mirror 99 1; cut 50 0 0 5; " + invoices, 500, "4 false 60"},
		"before an outage":              {replaced, 60, "4 false 60"},
		"inside it":                     {replaced, 150, "4 false 60"},
		"before a new restore point":    {replaced, 250, "4 false 250"},
		"after one":                     {replaced, 350, "11 false 350"},
		"a second loss before a lease":  {lost + invoices + "; epoch 2; cut 300 0 0 5", 500, "4 false 60"},
	} {
		f := write(t, "manifest 0 orders=1 invoices=2; "+row.folder)
		state, err := (&Source{folder: f}).State(t.Context(), Query{Bounds: until(row.until)})
		f.must(err)
		aligned, err := state.Align(t.Context())
		f.must(err)
		p, err := state.Plan(t.Context(), state.Streams[0])
		f.must(err)
		p.LimitOffsets(aligned.Time)
		c, err := p.Scan(t.Context(), func(*archive.Chunk) error { return nil })
		f.must(err)
		if got := fmt.Sprint(c.Offsets[0].Offset, p.Offsets.MayBeAhead, int64(min(aligned.Time, row.until))); got != row.want || c.RewindPoint != nil {
			t.Errorf("%s: got %s, want %s", name, got, row.want)
		}
	}
}

// Some stream is always the oldest. It is named only if its upload is overdue.
func TestAlign_namesOnlyOverdueStreams(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		complete, until chunk.Timestamp
		named           int
	}{{95, archive.Forever, 0}, {95, 100, 0}, {60, archive.Forever, 1}, {60, 65, 1}, {60, 55, 0}} {
		f := write(t, fmt.Sprintf("manifest 0 orders=1; cut 50 0 0 5; lease 110 %d", row.complete))
		state, err := (&Source{folder: f}).State(t.Context(), Query{Bounds: until(row.until)})
		f.must(err)
		state.lease.IntervalMillis = 10
		aligned, err := state.Align(t.Context())
		f.must(err)
		if len(aligned.Lagging) != row.named || aligned.Time != row.complete {
			t.Errorf("%+v: got %+v", row, aligned)
		}
	}
}
