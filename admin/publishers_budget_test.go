package admin

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/tracking"
)

func TestPublisherBudget_takesNothingFromPublishersForKafkasProducers(t *testing.T) {
	var usage publisherUsage
	usage.add(1, tracking.Stats{Publishers: 1000, PublisherMemory: 1000})
	usage.add(2, tracking.Stats{Publishers: 200, KafkaProducers: 400, PublisherMemory: 600, KafkaMemory: 400})
	usage.add(3, tracking.Stats{KafkaProducers: 100, PublisherMemory: 100, KafkaMemory: 100})
	producers := forgetRequest{Stream: 2, Keep: 200, Kafka: true}
	for budget, want := range map[int64][]forgetRequest{
		1700: nil,
		1699: {producers},
		1200: {producers},
		1199: {producers, {Stream: 1, Keep: 500}},
	} {
		if got := usage.shrinkTo(budget); !slices.Equal(got, want) {
			t.Errorf("a budget of %d gives %+v, want %+v", budget, got, want)
		}
	}
}
