package retention

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

const (
	second = 1000
	minute = 60_000
	hour   = 60 * minute
	day    = 24 * hour
)

// noon of some day is what all times here are relative to.
const noon = 1_700_000_000_000

func span(ms int64) string {
	return fmt.Sprintf("%dd %dm %dms", ms/day, ms%day/minute, ms%minute)
}

// A clockLook is what the clocks say at a moment, and what shall be made of it.
type clockLook struct {
	monotonic, wall int64
	members         int
	others          []OtherClock
	now             int64
	change          TimeChange
	ages            bool // they can be judged
}

// says is another node's clock, keeps one that keeps a time too.
func says(wall int64) OtherClock { return OtherClock{Wall: chunk.Timestamp(noon + wall)} }
func keeps(wall, time int64) OtherClock {
	return OtherClock{Wall: chunk.Timestamp(noon + wall), Time: chunk.Timestamp(noon + time)}
}

func pinged(wall int64) OtherClock {
	return OtherClock{Wall: chunk.Timestamp(noon + wall), Unanswered: true}
}

func alone(o OtherClock) OtherClock { o.Alone = true; return o }

// read is a reading that was taken so many milliseconds ago.
func read(ago int64, o OtherClock) OtherClock { o.Age = ago; return o }

func others(list ...OtherClock) []OtherClock { return list }

// A message that was stamped just before a look that finds the clocks set forward is still young.
func TestTimekeeper_datesAJumpLate(t *testing.T) {
	var k Timekeeper
	k.Look(noon, 0, Clocks{Members: 1})
	stamp := k.Now(900)
	k.Look(noon+hour, second, Clocks{Members: 1})
	if now, _ := k.ForAge(minute, minute+500); now-stamp > minute {
		t.Errorf("a message expires before it is a minute old: it seems %s old", span(int64(now-stamp)))
	}
}

func TestTimekeeper(t *testing.T) {
	for _, c := range []struct {
		name   string
		newest int64 // 0: no record was found
		looks  []clockLook
	}{
		{"a single node goes by its clock", 0, []clockLook{
			{0, 0, 1, nil, 0, TimeBegins, true},
			{second, second + 20, 1, nil, second + 20, TimeGoesOn, true},
			{2 * second, hour, 1, nil, hour, TimeSet, true},
		}},
		{"time that is ahead of the clocks runs slow", 0, []clockLook{
			{0, hour, 1, nil, hour, TimeBegins, true},
			{minute, 0, 1, nil, hour + minute, TimeSet, true},
			{2 * minute, minute, 1, nil, hour + minute + minute/2, TimeGoesOn, true},
			{3 * hour, 3*hour - minute, 1, nil, 3*hour - minute, TimeGoesOn, true},
		}},
		{"a single node was down for a day", -day, []clockLook{
			{0, 0, 1, nil, 0, TimeBegins, false},
			{9 * minute, 9 * minute, 1, nil, 9 * minute, TimeGoesOn, false},
			{10 * minute, 10 * minute, 1, nil, 10 * minute, TimeGoesOn, true},
		}},
		{"a single node was down for a minute", -minute, []clockLook{{0, 0, 1, nil, 0, TimeBegins, true}}},
		{"one of three is ahead", 0, []clockLook{
			{0, 2 * hour, 3, others(says(0), says(0)), 0, TimeBegins, true},
			{second, 2*hour + second, 3, others(says(second), says(second)), second, TimeGoesOn, true},
		}},
		{"one of three is behind, and one is down", 0, []clockLook{
			{0, -2 * hour, 3, others(says(0), says(0)), 0, TimeBegins, true},
			{second, -2*hour + second, 3, others(says(second)), second, TimeGoesOn, true},
		}},
		{"one of two is set", 0, []clockLook{
			{0, 0, 2, others(says(0)), 0, TimeBegins, true},
			{second, 2 * hour, 2, others(says(second)), second, TimeGoesOn, true},
			{2 * second, 2 * second, 2, others(says(-2 * hour)), 2 * second, TimeGoesOn, true},
		}},
		{"two start, and nobody knows who is right: the earlier one can be corrected", 0, []clockLook{
			{0, 2 * hour, 2, others(says(0)), 0, TimeGoesOn, false},
			{second, second, 2, others(says(second)), second, TimeBegins, true},
		}},
		{"two of three disagree until the third starts", 0, []clockLook{
			{0, 0, 3, others(says(-day)), -day, TimeGoesOn, false},
			{hour, hour, 3, others(says(hour - day)), hour - day, TimeGoesOn, false},
			{2 * hour, 2 * hour, 3, others(says(2*hour-day), says(2*hour)), 2 * hour, TimeBegins, true},
		}},
		{"the newest record rules out a clock, but lets no message go", -minute, []clockLook{
			{0, -day, 3, others(says(0)), 0, TimeGoesOn, false},
			{hour, hour - day, 3, others(says(hour)), hour, TimeGoesOn, false},
		}},
		{"a record that is ahead of both clocks rules out neither", 2 * day, []clockLook{{0, day, 3, others(says(0)), 0, TimeGoesOn, false}}},
		{"gossip is no answer: the others may have kept the time", 0, []clockLook{
			{0, 0, 3, others(pinged(0), pinged(0)), 0, TimeGoesOn, false},
			{minute, minute, 3, others(pinged(minute), pinged(minute)), minute, TimeGoesOn, false},
			{2 * minute, 2 * minute, 3, others(says(2*minute), pinged(2*minute)), 2 * minute, TimeGoesOn, false},
			{2*minute + second, 2*minute + second, 3, others(says(2*minute+second), keeps(2*minute+second, hour)), hour, TimeTaken, true},
		}},
		{"the time of a node that has kept running counts", 0, []clockLook{
			{0, -2 * hour, 3, others(keeps(0, 0)), 0, TimeTaken, true},
			{second, -2*hour + second, 3, others(keeps(second, second)), second, TimeGoesOn, true},
		}},
		{"a member does not answer", 0, []clockLook{
			{0, 0, 3, others(says(0)), 0, TimeGoesOn, false},
			{9 * second, 9 * second, 3, others(says(9 * second)), 9 * second, TimeGoesOn, false},
			{10 * second, 10 * second, 3, others(says(10 * second)), 10 * second, TimeBegins, true},
		}},
		{"nobody answers at first: time goes on behind the newest record", -hour, []clockLook{
			{0, 2 * hour, 3, nil, -hour, TimeGoesOn, false},
			{second, 2*hour + second, 3, nil, -hour + second, TimeGoesOn, false},
			{2 * second, 2*hour + 2*second, 3, others(says(2*second), says(2*second)), 2 * second, TimeBegins, true},
		}},
		{"nobody answers for long: nothing is too old", -hour, []clockLook{
			{0, 0, 3, nil, -hour, TimeGoesOn, false}, {hour, hour, 3, nil, hour, TimeGoesOn, false},
		}},
		{"the number of members is not known yet", 0, []clockLook{{0, 0, 0, nil, 0, TimeGoesOn, false}}},
		{"a node that is cut off goes on by the monotonic clock", 0, []clockLook{
			{0, 0, 3, others(says(0), says(0)), 0, TimeBegins, true},
			{minute, 2 * hour, 3, nil, minute, TimeGoesOn, true},
			{2 * minute, -2 * hour, 3, nil, 2 * minute, TimeGoesOn, true},
		}},
		{"a node that is cut off keeps the pace of the others while time runs slow", 0, []clockLook{
			{0, hour, 3, others(says(hour), says(hour)), hour, TimeBegins, true},
			{minute, 0, 3, others(says(0), says(0)), hour + minute, TimeSet, true},
			{11 * minute, 10 * minute, 3, nil, hour + 6*minute, TimeGoesOn, true},
			{21 * minute, 20 * minute, 3, nil, hour + 11*minute, TimeGoesOn, true},
			{3 * hour, 3*hour - minute, 3, nil, 3*hour - minute, TimeGoesOn, true},
		}},
		{"the clocks were set while a node was cut off: it takes the others' time", 0, []clockLook{
			{0, 0, 3, others(says(0), says(0)), 0, TimeBegins, true},
			{hour, hour, 3, nil, hour, TimeGoesOn, true},
			{hour + second, hour + second, 3, others(keeps(-hour, hour/2)), hour / 2, TimeTaken, true},
		}},
		{"nobody had a majority: the earlier time counts", 0, []clockLook{
			{0, 0, 3, others(says(0), says(0)), 0, TimeBegins, true},
			{hour, hour, 3, nil, hour, TimeGoesOn, true},
			{hour + second, hour + second, 3, others(alone(keeps(hour+second, 2*hour))), hour + second, TimeGoesOn, true},
			{hour + 2*second, hour + 2*second, 3, nil, hour + 2*second, TimeGoesOn, true},
			{hour + 3*second, hour / 2, 3, others(alone(keeps(hour/2, hour/2))), hour / 2, TimeTaken, true},
		}},
		{"a clock that was just corrected and one that was just set are no majority", 0, []clockLook{
			{0, 0, 3, others(says(0), says(2*hour)), 0, TimeBegins, true},
			{second, 2*hour + second, 3, others(read(500, says(second)), read(500, says(2*hour+second))), second, TimeGoesOn, true},
			{2 * second, 2*hour + 2*second, 3, others(read(500, says(2*second)), read(1500, says(2*hour+2*second))), 2 * second, TimeGoesOn, true},
			{3 * second, 2*hour + 3*second, 3, others(read(500, says(3*second)), read(500, says(3*second))), 3 * second, TimeGoesOn, true},
		}},
		{"newer readings confirm that most clocks were set", 0, []clockLook{
			{0, 0, 3, others(says(0), says(0)), 0, TimeBegins, true},
			{second, hour, 3, others(read(500, says(hour)), read(500, says(hour))), second, TimeGoesOn, true},
			{2 * second, hour + second, 3, others(read(500, says(hour+second)), read(1500, says(hour+second))), hour + second, TimeSet, true},
		}},
		{"a node that alone saw most clocks ahead takes the time of the others", 0, []clockLook{
			{0, 0, 3, others(keeps(0, 0), keeps(0, 0)), 0, TimeTaken, true},
			{second, 2 * hour, 3, others(keeps(second, second), keeps(2*hour, second)), 2 * hour, TimeSet, true},
			{2 * second, 2 * second, 3, others(read(500, keeps(2*second, 2*second)), read(500, keeps(2*second, 2*second))), 2*hour + second, TimeSet, false},
			{3 * second, 3 * second, 3, others(read(500, keeps(3*second, 3*second)), read(500, keeps(3*second, 3*second))), 3 * second, TimeOutvoted, true},
		}},
		{"a node that alone missed it takes the time of the others", 0, []clockLook{
			{0, 0, 3, others(keeps(0, 0), keeps(0, 0)), 0, TimeTaken, true},
			{second, second, 3, others(keeps(second, 2*hour), keeps(second, 2*hour)), 2 * hour, TimeOutvoted, true},
		}},
		{"the first node to follow the clocks waits for the others", 0, []clockLook{
			{0, 0, 3, others(keeps(0, 0), keeps(0, 0)), 0, TimeTaken, true},
			{second, hour, 3, others(keeps(hour, second), keeps(hour, second)), hour, TimeSet, true},
			{2 * second, hour + second, 3, others(keeps(hour+second, 2*second), keeps(hour+second, 2*second)), hour + second, TimeGoesOn, false},
			{3 * second, hour + 2*second, 3, others(keeps(hour+2*second, hour+2*second), keeps(hour+2*second, 3*second)), hour + 2*second, TimeGoesOn, true},
		}},
		{"a machine was suspended, and its monotonic clock with it", 0, []clockLook{
			{0, 0, 3, others(says(0), says(0)), 0, TimeBegins, true},
			{second, 8 * hour, 3, others(says(8*hour), says(8*hour)), 8 * hour, TimeSet, true},
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var k Timekeeper
			if c.newest != 0 {
				k.Found(chunk.Timestamp(noon + c.newest))
			}
			for i, l := range c.looks {
				change, _ := k.Look(chunk.Timestamp(noon+l.wall), l.monotonic, Clocks{l.members, l.others})
				now := k.Now(l.monotonic)
				if _, ages := k.ForAge(day, l.monotonic); int64(now) != noon+l.now || change != l.change || ages != l.ages {
					t.Errorf("look %d: it is %s (change %d, ages %v), want %s (%d, %v)", i, span(int64(now)-noon), change, ages, span(l.now), l.change, l.ages)
				}
			}
		})
	}
}

// A clock that is set to and fro without end costs no memory, and makes nothing
// too old early.
func TestTimekeeper_flaps(t *testing.T) {
	var k Timekeeper
	monotonic := int64(0)
	k.Look(noon, monotonic, Clocks{Members: 1})
	written := k.Now(monotonic)
	for i := range int64(500) {
		monotonic += second
		k.Look(chunk.Timestamp(noon+monotonic+i%2*hour), monotonic, Clocks{Members: 1})
		if now, _ := k.ForAge(hour, monotonic); int64(now-written) > monotonic {
			t.Fatalf("after %s a message counts as %s old", span(monotonic), span(int64(now-written)))
		}
	}
	if len(k.shifts) > shiftsMax {
		t.Errorf("%d shifts are remembered", len(k.shifts))
	}
}
