//go:build cases

package kafka

import (
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// A service moves its producers to the Kafka port, where headers are text. Its consumers keep their filter.
func TestFilters_compareKafkasHeadersAsNumbers(t *testing.T) {
	n, c := start(t)
	c.create("payments", 1)
	var records []*kgo.Record
	for _, total := range []string{"99", "101", "100.00", "100.01", "-200", strconv.FormatFloat(1e7, 'E', 1, 64), "many"} {
		records = append(records, &kgo.Record{Topic: "payments", Value: []byte(total), Headers: []kgo.RecordHeader{{Key: "total", Value: []byte(total)}}})
	}
	harness.Must(t, rig.KafkaClient(t, n).ProduceSync(t.Context(), records...).FirstErr())
	matches := rig.Site{T: t, Node: n}.Run("consume payments --where", "total > 100")
	same(t, "the matches", strings.Join(strings.Fields(matches), " "), "101 100.01 1.0E+07")
}

// Only the node's progress can end a filtered read whose last message does not match. The command asks for that after
// milliseconds, and so while matches are still on their way.
func TestFilters_consumeEndsWithAllMatches(t *testing.T) {
	const batches, each = 400, 50
	n, c := start(t)
	c.create("payments", 1)
	producer := rig.KafkaClient(t, n)
	for batch := range batches {
		var records []*kgo.Record
		for i := range each {
			total := []byte(strconv.Itoa(i))
			records = append(records, &kgo.Record{Topic: "payments", Value: []byte(strconv.Itoa(batch)), Headers: []kgo.RecordHeader{{Key: "total", Value: total}}})
		}
		harness.Must(t, producer.ProduceSync(t.Context(), records...).FirstErr())
	}
	for _, matching := range []int{0, 1, 2, 10, each - 1} {
		matches := rig.Site{T: t, Node: n}.Run("consume payments --where", "total < "+strconv.Itoa(matching))
		same(t, "the number of matches", len(strings.Fields(matches)), batches*matching)
	}
}
