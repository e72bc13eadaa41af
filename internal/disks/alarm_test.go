package disks

import (
	"math"
	"testing"
)

// The limits of free space follow from bytes on a small disk, and from percent on a large one.
func TestDiskRule_Limits(t *testing.T) {
	const gib = 1 << 30
	standard := AlarmRule{FreeMin: 2 * gib, FreeMinPercent: 5, LowPercent: 125, FloorPercent: 25}
	for _, c := range []struct {
		name  string
		rule  AlarmRule
		total uint64
		want  Limits
	}{
		{"small disk: bytes", standard, 20 * gib, Limits{5 * gib / 2, 2 * gib, gib / 2}},
		{"big disk: percent", standard, 1000 * gib, Limits{125 * gib / 2, 50 * gib, 25 * gib / 2}},
		{"the biggest", standard, math.MaxUint64, Limits{1152921504606846975, 922337203685477580, 230584300921369395}},
		{"not watched", AlarmRule{LowPercent: 125, FloorPercent: 25}, gib, Limits{}},
		{"low below alarm", AlarmRule{FreeMin: 100, LowPercent: 50, FloorPercent: 200}, gib, Limits{100, 100, 100}},
	} {
		if got := c.rule.Limits(c.total); got != c.want {
			t.Errorf("%s: %+v, want %+v", c.name, got, c.want)
		}
	}
}

func TestDiskLimits_Next(t *testing.T) {
	limits := Limits{Low: 100, Alarm: 80, Floor: 20}
	for _, c := range []struct {
		level    Level
		free     uint64
		retained bool
		want     Level
	}{
		{LevelOK, 100, false, LevelOK},
		{LevelOK, 99, false, LevelLow},
		{LevelOK, 79, false, LevelLow}, // retention first
		{LevelLow, 79, false, LevelLow},
		{LevelLow, 79, true, LevelAlarm},
		{LevelLow, 80, true, LevelLow},
		{LevelOK, 19, false, LevelAlarm}, // there is no time for it
		{LevelAlarm, 81, true, LevelAlarm},
		{LevelAlarm, 99, true, LevelAlarm},
		{LevelAlarm, 100, true, LevelOK},
		{LevelAlarm, 50, false, LevelAlarm},
		{LevelLow, 100, true, LevelOK},
	} {
		if got := limits.Next(c.level, c.free, c.retained); got != c.want {
			t.Errorf("%s with %d bytes free, retained %v: %s, want %s", c.level, c.free, c.retained, got, c.want)
		}
	}
	if got := (Limits{}).Next(LevelOK, 0, true); got != LevelOK {
		t.Errorf("a disk that is not watched is %s", got)
	}
}
