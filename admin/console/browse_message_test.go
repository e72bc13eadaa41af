package console

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/wire/amqp"
)

func TestMessageOf_showsTheKey(t *testing.T) {
	longest := strings.Repeat("ü", keyCharactersMax)
	for key, want := range map[string]string{
		"":                          "",
		longest:                     longest,
		longest + "x":               longest + "…",
		"\x00\x00\x00\x2a":          "0x0000002A",
		strings.Repeat("\xff", 999): "0x" + strings.Repeat("F", keyCharactersMax-2) + "…",
	} {
		if got := messageOf(0, 0, amqp.AppendData(amqp.AppendKey(nil, key), nil), shownBytesMax).Key; *got != want {
			t.Errorf("got %q, want %q", *got, want)
		}
	}
}

func TestMessageOf_tellsNullFromEmpty(t *testing.T) {
	tombstone := amqp.AppendSection(nil, amqp.SectionAnnotations, amqp.Map{amqp.Symbol("x-kafka-null"), true})
	for name, c := range map[string]struct {
		message []byte
		isNull  bool
	}{
		"an empty body":     {amqp.AppendData(nil, nil), false},
		"no bytes at all":   {nil, false},
		"Kafka's tombstone": {amqp.AppendData(tombstone, nil), true},
		"no body":           {amqp.AppendKey(nil, "k"), true},
	} {
		if m := messageOf(0, 0, c.message, shownBytesMax); m.Null != c.isNull || m.Binary {
			t.Errorf("%s: got %+v", name, m)
		}
	}
}
