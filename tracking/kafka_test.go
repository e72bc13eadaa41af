package tracking_test

import (
	"testing"

	"github.com/millrace/millrace/tracking"
)

func TestAKafkaProducersNameHasOneExactForm(t *testing.T) {
	const golden = "kafka-0000000000000abc-0007-98e3cefe"
	if got := tracking.KafkaProducerName(0xabc, 7, "orders", 2); got != golden {
		t.Errorf("the name is %s, want %s", got, golden)
	}
	for name, want := range map[string]bool{
		golden: true,
		tracking.KafkaProducerName(-1, -1, "", -1): true,
		"":                                     false,
		"kafka-bridge":                         false,
		golden + "0":                           false,
		"kafka-0000000000000ABC-0007-00000000": false,
		"kafka-0000000000000abc-0007-0000000g": false,
		"kafka-0000000000000abc00007-00000000": false,
		"kafko-0000000000000abc-0007-00000000": false,
		"kafka-################-####-########": false,
	} {
		if got := tracking.IsKafkaProducer(name); got != want {
			t.Errorf("IsKafkaProducer(%q) = %v", name, got)
		}
	}
	if n := testing.AllocsPerRun(10, func() { tracking.IsKafkaProducer(golden) }); n > 0 {
		t.Errorf("the check allocates %v times", n)
	}
}
