package kafka

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/millrace/millrace/wire/amqp"
	"github.com/millrace/millrace/wire/convert"
	"github.com/millrace/millrace/wire/sqlfilter"
)

func TestKey_isTheSameForAllReaders(t *testing.T) {
	for _, message := range seedMessages(t) {
		want := decode(fetch(t, message))[0].key
		if got, ok := amqp.Key(message); string(got) != string(want) || ok != (want != nil) {
			t.Errorf("%q has the key %q, %v, want %q", message, got, ok, want)
		}
		text := fmt.Sprintf("m.routing_key = 0x%X", want)
		switch {
		case want == nil:
			text = "m.routing_key IS NULL"
		case len(want) == 0:
			text = "m.routing_key = ''"
		}
		e, err := sqlfilter.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		if matches, _ := e.MatchUntil(nil, message, 0); !matches {
			t.Errorf("%q does not match %s", message, text)
		}
	}
}

func TestKey_isStoredAlikeAndReachesAMQP(t *testing.T) {
	longest := strings.Repeat("k", 255)
	for key, want := range map[string]string{"": "", "k": "k", "\xff\x00": "\xff\x00", longest: longest, longest + "k": "orders"} {
		messages, _ := produce(t, encode(0, sample{millis: noTime, key: []byte(key), value: []byte("v")}), 1000)
		checkBytes(t, append(amqp.AppendKey(nil, key), bodyV...), messages[0])
		var d convert.Delivery
		d.Read(messages[0], "orders", 0)
		checkBytes(t, d.RoutingKey, []byte(want))
	}
}

func TestRecord_survivesAnAMQPProgramThatForwardsIt(t *testing.T) {
	sent := sample{millis: 9000, key: []byte{0xff, 0}, headers: append(pairs("a", "1", "b", "\xff", "a", ""), header{name: []byte("c")})}
	messages, _ := produce(t, encode(0, sent), 1000)
	var d convert.Delivery
	d.Read(messages[0], "orders", 7)
	forwarded := convert.Append(nil, []byte("shop"), d.RoutingKey, &d.Properties, d.Body)
	if got := decode(fetch(t, forwarded))[0]; !reflect.DeepEqual(got, sent) {
		t.Errorf("got %#v", got)
	}
}
