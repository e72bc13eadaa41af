package console

import "slices"

// This file keeps the averages of a metric over the last minutes, hour and day.
//
// A series averages samples over steps that grow with the span, so its size is bounded.
// Steps start at multiples of their length, so the series of different nodes line up.

// A span is a period that a chart can show.
type span struct {
	Name    string `json:"name"`
	Seconds int64  `json:"seconds"`
	Step    int64  `json:"step"` // seconds per point
}

// spans are the periods that a series keeps. Each has about as many points as a chart can
// show. The shortest step holds two samples, so that a late sample leaves no gap.
var spans = [...]span{{"10m", 600, 2}, {"1h", 3600, 10}, {"24h", 86400, 120}}

// A point is the mean of the samples in one step.
type point struct {
	Time    int64   `json:"t"` // the start of the step, in Unix seconds
	Value   float32 `json:"v"`
	samples float32
}

// A series is the history of one metric. The zero value is empty.
type series struct{ points [len(spans)][]point }

// Add records a sample taken at a Unix time.
func (s *series) Add(now int64, value float64) {
	for i, span := range spans {
		start := now - now%span.Step
		points := within(s.points[i], span, now)
		if len(points) == 0 || points[len(points)-1].Time != start {
			points = append(points, point{Time: start})
		}
		last := &points[len(points)-1]
		last.samples++
		last.Value += (float32(value) - last.Value) / last.samples
		s.points[i] = points
	}
}

// Points returns a copy of the points in one of spans, oldest first.
func (s *series) Points(span span, now int64) []point {
	return append([]point{}, within(s.points[slices.Index(spans[:], span)], span, now)...)
}

// within drops points that are too old, or in the future because the clock was set back.
func within(points []point, span span, now int64) []point {
	for len(points) > 0 && points[0].Time <= now-span.Seconds {
		points = points[1:]
	}
	for len(points) > 0 && points[len(points)-1].Time > now {
		points = points[:len(points)-1]
	}
	return points
}
