package convert

import (
	"runtime"
	"strings"
	"testing"

	"github.com/millrace/millrace/wire/amqp"
)

// No consumer has reserved memory for a copy of a property that fits no frame.
func TestRead_copiesNoHugeProperty(t *testing.T) {
	for _, key := range []string{"blob", "message_id", "reply_to"} {
		message := amqp.AppendProperties(nil, [][2]string{{key, queuePrefix + strings.Repeat("x", 4<<20)}})
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		new(Delivery).Read(message, "s", 0)
		runtime.ReadMemStats(&after)
		if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 1<<20 {
			t.Errorf("%s: Read allocates %d bytes", key, allocated)
		}
	}
}
