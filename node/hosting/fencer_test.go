package hosting

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/planner"
	"github.com/millrace/millrace/replication/protocol"
)

func TestFence_splitsLargeStreamsBySize(t *testing.T) {
	configs, err := catalog.NewKafkaConfigs(map[string]string{"a": strings.Repeat(`"`, 2040)})
	if err != nil {
		t.Fatal(err)
	}
	requests := make([]planner.FenceRequest, planner.FrameStreams)
	for i := range requests {
		requests[i].Stream = &catalog.Stream{Incarnation: 1, Epoch: 1, Replicas: []catalog.Replica{{Node: "n2"}}, Kafka: configs}
	}
	ask := func(_ context.Context, _ protocol.NodeID, _ uint16, body []byte) ([]byte, error) {
		if len(body) > planner.FrameBytes {
			t.Errorf("a frame has %d bytes", len(body))
		}
		list, err := planner.DecodeFences(body)
		answers := make([]planner.FenceAnswer, len(list))
		for i, q := range list {
			answers[i].Err = errors.New("not here")
			if q.Stream.Kafka != configs {
				t.Fatalf("the configs arrive as %+v", q.Stream.Kafka)
			}
		}
		return planner.EncodeFenceAnswers(answers), err
	}
	if answers, err := (Fencer{Host: &Host{}, Ask: ask}).Fence(t.Context(), "n2", requests); err != nil || len(answers) != len(requests) {
		t.Errorf("%d answers, %v", len(answers), err)
	}
}
