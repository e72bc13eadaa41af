package topicconfig

import (
	"strconv"
	"strings"
)

// Cleaning holds the configs that steer the cleaner of a compact topic.
type Cleaning struct {
	SegmentMillis              int64
	LagMinMillis, LagMaxMillis int64
	TombstoneMillis            int64
	DirtyRatio                 float64
}

// CleaningOf reads a topic's configs. One that is missing has its default, and so has one with a wrong value, which
// only an edited export can bring.
func CleaningOf(configs map[string]string) Cleaning {
	value := func(name string) string {
		c, _ := Find(name)
		if given := strings.TrimSpace(configs[name]); c.check(given) == nil {
			return given
		}
		return c.Default
	}
	number := func(name string) int64 {
		n, _ := strconv.ParseInt(value(name), 10, 64) // it is checked
		return n
	}
	ratio, _ := strconv.ParseFloat(value(MinDirtyRatio), 64)
	return Cleaning{
		SegmentMillis: number(SegmentMillis), LagMinMillis: number(MinCompactionLagMillis), LagMaxMillis: number(MaxCompactionLagMillis),
		TombstoneMillis: number(DeleteRetentionMillis), DirtyRatio: ratio,
	}
}

// HasDeadline reports whether max.compaction.lag.ms promises to erase replaced values.
func (c Cleaning) HasDeadline() bool { return c.LagMaxMillis != never }
