package amqp

import (
	"bytes"
	"fmt"
	"testing"
)

func TestStage_batchHasItsMessagesFiltersAndReceipts(t *testing.T) {
	var s stage
	ch := new(channel)
	for i, filter := range []string{"", "", "eu", "", "us"} {
		to := receipt{ch, uint64(i + 1), 1}
		if i == 3 {
			to = receipt{}
		}
		s.add(to, new(incoming), fmt.Append(nil, "body", i), []byte(filter))
	}
	for _, row := range []struct {
		spans []span
		want  string
	}{
		{[]span{{0, 2}}, "body0 body1 [] 1+2 untold 0"},
		{[]span{{1, 2}, {3, 5}}, "body1 body3 body4 [  us] 2+1 5+1 untold 1"},
		{[]span{{0, 5}}, "body0 body1 body2 body3 body4 [  eu  us] 1+3 5+1 untold 1"},
	} {
		p, got := s.batchOf(row.spans, true), ""
		for _, end := range p.batch.Ends {
			got += string(p.batch.Data[bytes.LastIndex(p.batch.Data[:end], []byte("body")):end]) + " "
		}
		got += fmt.Sprintf("%s", p.batch.Filters)
		for _, r := range p.receipts {
			got += fmt.Sprintf(" %d+%d", r.first, r.count)
		}
		got += fmt.Sprint(" untold ", p.untold)
		if got != row.want {
			t.Errorf("spans %v: got %q, want %q", row.spans, got, row.want)
		}
	}
}
