package disks

// Limits are the free bytes of a disk below which a node changes what it
// does. Invariant: Floor <= Alarm <= Low; all zero: the disk is not watched.
type Limits struct {
	// Low: retention runs, so that publishers need not be stopped.
	Low uint64
	// Alarm: publishers are stopped, until there are Low bytes again.
	Alarm uint64
	// Floor: no message is written any more, whoever sent it, so that metadata,
	// truncation and deletion always have free space.
	Floor uint64
}

// AlarmRule says how limits follow from the size of a disk.
type AlarmRule struct {
	FreeMin        int64 // bytes
	FreeMinPercent int   // of the disk; the higher of the two is Limits.Alarm
	LowPercent     int   // of Limits.Alarm, from 100 on
	FloorPercent   int   // of Limits.Alarm, up to 100
	// FreeMinDefault is the default of FreeMin. That value is capped at a quarter of the disk, to suit small volumes.
	FreeMinDefault int64
}

// Limits returns the limits for a disk of the given size.
func (r AlarmRule) Limits(total uint64) Limits {
	alarm := uint64(max(r.FreeMin, 0))
	if r.FreeMin == r.FreeMinDefault && total > 0 {
		alarm = min(alarm, total/4)
	}
	alarm = max(alarm, percentOf(total, r.FreeMinPercent))
	return Limits{
		Low:   max(percentOf(alarm, r.LowPercent), alarm),
		Alarm: alarm,
		Floor: min(percentOf(alarm, r.FloorPercent), alarm),
	}
}

// percentOf is percent of n; it does not overflow.
func percentOf(n uint64, percent int) uint64 {
	p := uint64(max(percent, 0))
	return n/100*p + n%100*p/100
}

// Level is how full a disk is.
type Level uint8

// The levels.
const (
	// LevelOK: there is enough free space.
	LevelOK Level = iota
	// LevelLow: retention should free some space.
	LevelLow
	// LevelAlarm: publishers are stopped.
	LevelAlarm
)

func (l Level) String() string { return [...]string{"ok", "low", "alarm"}[l] }

// Next returns the level after a measurement. An alarm stays until Low is reached, so that
// publishers are not stopped and released constantly. retained says that retention has run
// since the disk became low. Before that, publishers are stopped only at the floor.
func (d Limits) Next(level Level, free uint64, retained bool) Level {
	switch {
	case free >= d.Low:
		return LevelOK
	case free < d.Alarm && (retained || free < d.Floor):
		return LevelAlarm
	case level == LevelAlarm:
		return LevelAlarm
	}
	return LevelLow
}
