package history

import "slices"

// A Span is a period that a chart can show.
type Span struct {
	Name    string `json:"name"`
	Seconds int64  `json:"seconds"`
	Step    int64  `json:"step"` // seconds per point
}

// Spans are the periods that a Series keeps. Each has about as many points as a chart can
// show. The shortest step holds two samples, so that a late sample leaves no gap.
var Spans = [...]Span{{"10m", 600, 2}, {"1h", 3600, 10}, {"24h", 86400, 120}}

// A Point is the mean of the samples in one step.
type Point struct {
	Time    int64   `json:"t"` // the start of the step, in Unix seconds
	Value   float32 `json:"v"`
	samples float32
}

// A Series is the history of one figure. The zero value is empty.
type Series struct{ points [len(Spans)][]Point }

// Add records a sample taken at a Unix time.
func (s *Series) Add(now int64, value float64) {
	for i, span := range Spans {
		start := now - now%span.Step
		points := within(s.points[i], span, now)
		if len(points) == 0 || points[len(points)-1].Time != start {
			points = append(points, Point{Time: start})
		}
		last := &points[len(points)-1]
		last.samples++
		last.Value += (float32(value) - last.Value) / last.samples
		s.points[i] = points
	}
}

// Points returns a copy of the points in one of Spans, oldest first.
func (s *Series) Points(span Span, now int64) []Point {
	return append([]Point{}, within(s.points[slices.Index(Spans[:], span)], span, now)...)
}

// within drops points that are too old, or in the future because the clock was set back.
func within(points []Point, span Span, now int64) []Point {
	for len(points) > 0 && points[0].Time <= now-span.Seconds {
		points = points[1:]
	}
	for len(points) > 0 && points[len(points)-1].Time > now {
		points = points[:len(points)-1]
	}
	return points
}
