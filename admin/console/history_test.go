package console

import "testing"

func TestSeries(t *testing.T) {
	const end = 2 * 86400
	var s series
	for now := range int64(end) {
		s.Add(now, float64(now%2*10))
	}
	for i, span := range spans {
		if kept := int64(len(s.points[i])); kept != span.Seconds/span.Step {
			t.Errorf("%s keeps %d points", span.Name, kept)
		}
		if first := s.Points(span, end-1)[0]; first.Time != end-span.Seconds || first.Value < 4.99 || first.Value > 5.01 {
			t.Errorf("%s starts with %+v", span.Name, first)
		}
	}
	s.Add(1000, 7)
	if got := s.Points(spans[0], 1000); len(got) != 1 || got[0].Value != 7 {
		t.Errorf("after the clock was set back: %v", got)
	}
}
