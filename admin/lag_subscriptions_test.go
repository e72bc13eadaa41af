package admin

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/tracking"
)

func TestSlowestByName(t *testing.T) {
	list := []subscriber{
		{ConsumerName: []byte("two filters"), Done: 90, Scan: tracking.Scan{From: 5, To: 90}},
		{ConsumerName: []byte("two filters"), Done: 70, Scan: tracking.Scan{From: 3, To: 70}},
		{ConsumerName: []byte("one filter"), Done: 20},
		{ConsumerName: []byte("one filter"), Done: 90, Scan: tracking.Scan{From: 5, To: 90}},
	}
	for i := range subscribersMax {
		list = append(list, subscriber{ConsumerName: fmt.Append(nil, i)})
	}
	named := slowestByName(list)[0]
	if got := named["two filters"]; got.Done != 70 || got.Scan != (tracking.Scan{From: 5, To: 70}) {
		t.Errorf("two filters: %+v", got)
	}
	if got := named["one filter"]; got.Done != 20 || got.Scan.To != 0 {
		t.Errorf("one filter: %+v", got)
	}
	if len(named) != subscribersMax {
		t.Errorf("%d names count", len(named))
	}
}
