package tracking

import (
	"math"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

func TestExpiry(t *testing.T) {
	const grace = 100
	gaps := chunk.Holes{{From: 1000, To: 1 << 52}}
	type step struct {
		now, updated  chunk.Timestamp
		stored, first chunk.Offset
		scan          Scan
		expired       uint64
		due           bool
	}
	for name, steps := range map[string][]step{
		"the grace period begins when retention passes": {
			{stored: 9, first: 10},
			{now: 500, stored: 9, first: 11, expired: 1},
			{now: 599, stored: 9, first: 20, expired: 10},
			{now: 600, stored: 9, first: 20, expired: 10, due: true},
		},
		"storing the same offset restarts it": {
			{first: 2, expired: 1},
			{now: 100, updated: 100, first: 2, expired: 1},
			{now: 200, updated: 100, first: 2, expired: 1, due: true},
		},
		"a consumer moves on, and is passed again": {
			{stored: AtStart, first: 10, expired: 10},
			{now: 200, stored: 14, first: 10, expired: 10},
			{now: 400, stored: 14, first: 20, expired: 15},
		},
		"a rewind counts nothing twice": {{stored: 4, first: 10, expired: 5}, {stored: 2, first: 10, expired: 5}},
		"an offset beyond the end":      {{stored: math.MaxUint64, first: 10}, {now: 500, stored: math.MaxUint64, first: 10}},
		"a gap has no messages": {
			{stored: 999, first: 1 << 52},
			{now: 500, stored: 999, first: 1 << 52},
			{now: 500, stored: 999, first: 1<<52 + 3, expired: 3},
		},
		"skipped chunks don't expire": {
			{stored: 4, scan: Scan{5, 50}},
			{now: 500, stored: 4, first: 50},
			{now: 900, stored: 4, first: 52, expired: 2},
		},
		"a delivery is not stored yet":  {{stored: 3, scan: Scan{5, 50}}, {stored: 3, first: 50, expired: 46}},
		"a rewind ends a scan":          {{stored: 4, scan: Scan{5, 50}}, {stored: 0, first: 50, expired: 49}},
		"a new leader hears of a scan":  {{stored: 4, first: 50, expired: 45}, {now: 500, stored: 4, first: 50, scan: Scan{5, 60}}},
		"a scan begins after some loss": {{stored: 4, first: 50, scan: Scan{30, 60}, expired: 25}},
	} {
		var e Expiry
		for _, s := range steps {
			r := StoredOffset{Name: "app", Offset: s.stored, Updated: s.updated}
			e.Observe([]StoredOffset{r}, s.first, gaps, s.now)
			e.Scan(r, s.scan)
			if got, due := e.Progress("app").Expired, e.Due("app", s.now, grace); got != s.expired || due != s.due {
				t.Errorf("%s: %+v: %d have expired, due: %t", name, s, got, due)
			}
		}
		e.Observe(nil, 0, nil, 0)
		if len(e.consumers) > 0 {
			t.Errorf("%s: a deleted offset is remembered", name)
		}
	}
}

// An offset passes only messages that are both skipped and deleted, so it hides no loss.
func TestExpiry_passDeleted(t *testing.T) {
	for _, row := range []struct {
		scan                     Scan
		unprocessed, first, want chunk.Offset
	}{
		{scan: Scan{5, 50}, first: 5},
		{scan: Scan{5, 50}, first: 20, want: 19},
		{scan: Scan{5, 50}, first: 70, want: 49},
		{scan: Scan{6, 50}, first: 20},
		{scan: Scan{5, 50}, unprocessed: 10, first: 20, want: 9},
	} {
		var e Expiry
		r := StoredOffset{Name: "app", Offset: 4}
		e.Observe([]StoredOffset{r}, row.first, nil, 0)
		e.Scan(r, row.scan)
		e.Unscan("app", row.unprocessed)
		if got, ok := e.PassDeleted("app"); got != row.want || ok != (got > 0) {
			t.Errorf("%+v: got %d, %t", row, got, ok)
		}
	}
}
