package usertext

import (
	"fmt"
	"time"
)

const (
	// Numbers in this range are milliseconds of the years 1973 to 5138. Today's time in seconds
	// lies below it, and in microseconds above it.
	momentMin, momentMax = 1e11, 1e14
	// clockSlack allows for a clock that is ahead. It is less than the smallest step between time zones.
	clockSlack = 5 * time.Minute
)

// CheckMoment refuses milliseconds since 1970 that were probably meant in another unit.
func CheckMoment(ms int64) error {
	switch {
	case ms < momentMin:
		return fmt.Errorf("the time is %s; a number counts milliseconds since 1970, not seconds", momentText(ms))
	case ms >= momentMax:
		return fmt.Errorf("the time is in the year %d; a number counts milliseconds since 1970, not microseconds or nanoseconds", time.UnixMilli(ms).UTC().Year())
	}
	return nil
}

// CheckPast is CheckMoment for a time that must not be in the future.
func CheckPast(ms int64, now time.Time) error {
	if err := CheckMoment(ms); err != nil || ms <= now.Add(clockSlack).UnixMilli() {
		return err
	}
	return fmt.Errorf("%s is in the future; it is %s now, so check the date and the time zone", momentText(ms), momentText(now.UnixMilli()))
}

func momentText(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }
