package convert

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/wire/amqp091"
)

func TestRead_deadLetters(t *testing.T) {
	death := unhex(t, `10 a303 "ttl" 5209 a305 "queue" a101 "q" a306 "reason" a307 "expired" a305 "count" 5302
		a30a "first-time" 8300000000000007d0 a309 "last-time" 830000000000000bb8 a308 "exchange" a101 "e" a30c "routing-keys" e00401a101 "k"`)
	for annotation, want := range map[string]string{
		fmt.Sprintf("e0%02x01 c1%02x%x", len(death)+3, len(death), death): "x-death=A[F[original-expiration=S:9 queue=S:q reason=S:expired count=l:2 time=T:2 exchange=S:e routing-keys=A[S:k]]]",
		`a102 "no"`: "x-opt-deaths=S:no",
	} {
		pair := unhex(t, `a30c "x-opt-deaths" `+annotation)
		var d Delivery
		d.Read(unhex(t, fmt.Sprintf("005372 c1%02x02 %x", len(pair)+1, pair)), "s", 7)
		if got := showValue(amqp091.Value{Type: amqp091.Nested, Data: d.Properties.Headers}); got != "F[x-stream-offset=l:7 "+want+"]" {
			t.Errorf("the headers are %s, want %s", got, want)
		}
	}
}
