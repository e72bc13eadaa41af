//go:build unix

package main

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/millracetest"
)

// One new partition gets orders before the running worker finds it, and another before the next worker starts.
func TestOrders_missNothingThroughAGrowth(t *testing.T) {
	t.Parallel()
	node := millracetest.Start(t)
	s := newShop(t, node.URL)
	worker := s.startWorker()
	for round := range 2 {
		s.grow(node, partitions+round+1)
		for line := range strings.Lines(orderLines(3*round+1, 3*round+3)) {
			s.must(s.broker.Publish(s.ctx, fmt.Sprint(stream, "-", partitions+round), client.Message{Body: []byte(line)}))
		}
		if round > 0 {
			worker = s.startWorker()
		}
		s.awaitOrders(3*round + 3)
		worker.stop()
	}
}

func (s *shop) grow(node *millracetest.Node, partitions int) {
	body := strings.NewReader(fmt.Sprintf(`{"partitions": %d}`, partitions))
	request, err := http.NewRequest("POST", node.HTTPURL+"/api/v1/super-streams/%2F/"+stream+"/grow?accept=publisher", body)
	s.must(err)
	request.SetBasicAuth("guest", "guest")
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	s.must(err)
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		s.t.Fatal(response.Status)
	}
}
