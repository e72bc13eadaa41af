package node

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/segstore/retention"
)

// What another node says of its clock is taken whole or not at all.
func TestClocks_hostileAnswers(t *testing.T) {
	good, err := json.Marshal(retention.OtherClock{Wall: 5, Time: 7, Slow: true, Shifts: []retention.Shift{{From: 3, To: 2, By: -1}}})
	if err != nil {
		t.Fatal(err)
	}
	if clock, err := readClock(good); err != nil || clock.Time != 7 || len(clock.Shifts) != 1 {
		t.Errorf("%s: %+v, %v", good, clock, err)
	}
	if _, err := readClock([]byte(`{"wall": 5, "of a later version": true}`)); err != nil {
		t.Errorf("a field of a later version: %v", err)
	}
	many := `{"wall": 5, "shifts": [` + strings.Repeat(`{},`, clockShiftsMax) + `{}]}`
	for _, bad := range []string{
		"", "null", "{}", "[]", `{"wall": -1}`, `{"wall": 99999999999999999999}`, `{"wall": 5, "time": -1}`,
		`{"wall": 5, "shifts": [{"from": 1, "to": 2}]}`, `{"wall": 5, "shifts": [{"from": 1, "to": -1}]}`, many,
	} {
		if clock, err := readClock([]byte(bad)); !errors.Is(err, errAnswer) {
			t.Errorf("%.40s: %+v, %v", bad, clock, err)
		}
	}
}

func TestClocks_trouble(t *testing.T) {
	for ahead, want := range map[time.Duration]string{
		0: "", 4 * time.Second: "", -4 * time.Second: "",
		2*time.Hour + 20*time.Millisecond: "2h0m0s ahead of most nodes' clocks", -time.Minute: "1m0s behind most nodes' clocks",
	} {
		var k clocks
		k.ahead.Store(int64(ahead))
		if got := k.problem(); got != want {
			t.Errorf("%v: %q, want %q", ahead, got, want)
		}
	}
}
