package kafka

import (
	"bytes"
	"encoding/hex"
	"math"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/wire/amqp"
	"github.com/millrace/millrace/wire/amqp091"
	"github.com/millrace/millrace/wire/convert"
)

const (
	bodyV     = "\x00\x53\x75\xa0\x01v"
	valueHead = "\x00\x53\x77"
	footer    = "\x00\x53\x78\xc1\x01\x00"
)

func annotations(items ...any) string {
	return string(amqp.AppendSection(nil, amqp.SectionAnnotations, amqp.Map(items)))
}

func application(items ...any) string {
	return string(amqp.AppendSection(nil, amqp.SectionApplicationProperties, amqp.Map(items)))
}

func published(exchange, key string, p amqp091.Properties) string {
	return string(convert.Append(nil, []byte(exchange), []byte(key), &p, []byte("v")))
}

var (
	repeated = encodeHeaders(pairs("a", "1", "b", "2", "a", "3"))
	table    = amqp091.AppendNumber(amqp091.AppendName(amqp091.AppendNumber(amqp091.AppendName(nil, "n"), amqp091.Int16, 5), "x-try"), amqp091.Uint8, 2)
)

// foreign are messages that other ports may store.
var foreign = map[string]struct {
	message, value string
	key            []byte
	millis         int64
	headers        []header
}{
	"nothing":                  {},
	"not AMQP":                 {message: "plain", value: "plain"},
	"bytes after the body":     {message: bodyV + "!", value: bodyV + "!"},
	"only a body":              {message: bodyV, value: "v"},
	"no body":                  {message: application("a", "1"), headers: pairs("a", "1")},
	"many data sections":       {message: strings.Repeat(bodyV, 100) + footer, value: strings.Repeat("v", 100)},
	"a text and a footer":      {message: valueHead + "\xa1\x01v" + footer, value: "v"},
	"a null is no tombstone":   {message: valueHead + "\x40"},
	"two values":               {message: valueHead + "\x41" + valueHead + "\x42", value: valueHead + "\x41" + valueHead + "\x42"},
	"a list as the body":       {message: annotations("x-routing-key", "k") + valueHead + "\x45", key: []byte("k"), value: valueHead + "\x45"},
	"a sequence":               {message: "\x00\x53\x76\x45", value: "\x00\x53\x76\x45"},
	"default exchange":         {message: published("", "orders", amqp091.Properties{}), value: "v"},
	"empty routing key":        {message: published("shop", "", amqp091.Properties{}), value: "v"},
	"AMQP 0-9-1":               {message: published("shop", "\xff", amqp091.Properties{Type: []byte("t"), Timestamp: 9, HasTimestamp: true, Headers: table}), key: []byte{0xff}, value: "v", millis: 9000, headers: pairs("x-try", "2", "n", "5")},
	"hidden annotations":       {message: annotations("x-stream-offset", int64(1), "other", "1", uint64(4), "2", "x-routing-key", true)},
	"headers without a text":   {message: application("l", amqp.List{}, "m", amqp.Map{}, "\xff", "1", nil, "2", "a", "3"), headers: pairs("a", "3")},
	"a map that declares more": {message: "\x00\x53\x74\xd1\x00\x00\x00\x08\xff\xff\xff\xff\xa1\x01a\x41" + bodyV, value: "v", headers: pairs("a", "true")},
	"the densest headers":      {message: application(slices.Repeat([]any{"", false}, 300)...), headers: slices.Repeat(pairs("", "false"), 300)},
	"a tombstone with a body":  {message: annotations("x-kafka-null", true) + bodyV, value: "v"},
	"a tombstone that is none": {message: annotations("x-kafka-null", false)},
	"kept headers, forwarded":  {message: annotations("x-kafka-headers", repeated, "x-try", "1") + application("b", "2", "a", "3"), headers: pairs("x-try", "1", "a", "1", "b", "2", "a", "3")},
	"kept headers, malformed":  {message: annotations("x-kafka-headers", slices.Concat(repeated, []byte{0})) + application("a", "3", "b", "2"), headers: pairs("a", "3", "b", "2")},
	"kept headers, one edited": {message: annotations("x-kafka-headers", repeated) + application("a", "4", "b", "2"), headers: pairs("a", "4", "b", "2")},
	"kept headers, one gone":   {message: annotations("x-kafka-headers", repeated) + application("b", "2"), headers: pairs("b", "2")},
	"kept headers, one added":  {message: annotations("x-kafka-headers", repeated) + application("a", "3", "b", "2", "c", ""), headers: pairs("a", "3", "b", "2", "c", "")},
}

func TestBuilder_messagesOfOtherPorts(t *testing.T) {
	for name, c := range foreign {
		t.Run(name, func(t *testing.T) {
			want := sample{millis: c.millis, key: c.key, value: []byte(c.value), headers: c.headers}
			if want.millis == 0 {
				want.millis = storedAt
			}
			checkBytes(t, fetch(t, []byte(c.message)), encode(0, want))
		})
	}
}

var scalars = map[string]string{
	"41": "true", "42": "false", "5601": "true", "43": "0", "44": "0",
	"50ff": "255", "52ff": "255", "53ff": "255", "60ffff": "65535", "70ffffffff": "4294967295", "80ffffffffffffffff": "18446744073709551615",
	"51ff": "-1", "54ff": "-1", "55ff": "-1", "61fffe": "-2", "71fffffffd": "-3", "818000000000000000": "-9223372036854775808",
	"723dcccccd": "0.1", "727f800000": "Infinity", "72ff800000": "-Infinity", "727fc00000": "NaN", "72e0ad78ec": "-100000000000000000000",
	"8241cdcd6500000000": "1000000000", "820000000000000000": "0", "827fefffffffffffff": "1.7976931348623157e+308",
	"73000020ac": "€", "8300000000000003e8": "1000", "a30173": "s",
	"9800112233445566778899aabbccddeeff": "00112233-4455-6677-8899-aabbccddeeff",
}

// withScalar returns a message that has a value both as a property and as its body.
func withScalar(hexadecimal string) []byte {
	v, _ := hex.DecodeString(hexadecimal)
	return slices.Concat([]byte{0, 0x53, 0x74, 0xc1, byte(4 + len(v)), 2, 0xa1, 1, 'a'}, v, []byte(valueHead), v)
}

func TestBuilder_scalarsBecomeText(t *testing.T) {
	for encoded, text := range scalars {
		checkBytes(t, fetch(t, withScalar(encoded)), encode(0, sample{millis: storedAt, value: []byte(text), headers: pairs("a", text)}))
	}
}

func TestBuilder_beginsNewBatches(t *testing.T) {
	at := func(millis int64) sample { return sample{millis: millis, value: []byte{}} }
	b := Builder{Buf: []byte("before")}
	b.Finish()
	b.Add(5, 20, nil)
	b.Add(6, 10, nil)
	b.Add(1<<40, 30, nil)
	b.Finish()
	b.Finish()
	b.Add(1<<40+1, math.MaxInt64, nil)
	b.Add(1<<40+2, -5, nil)
	b.Finish()
	checkBytes(t, b.Buf, slices.Concat([]byte("before"), encode(5, at(20), at(10)), encode(1<<40, at(30)), encode(1<<40+1, at(math.MaxInt64)), encode(1<<40+2, at(-5))))
}

func TestGolden(t *testing.T) {
	text, err := os.ReadFile("testdata/batch.txt")
	if err != nil {
		t.Fatal(err)
	}
	var parts [][]byte
	for paragraph := range strings.SplitSeq(string(text), "\n\n") {
		part, err := hex.DecodeString(regexp.MustCompile(`#.*|\s`).ReplaceAllString(paragraph, ""))
		if err != nil {
			t.Fatal(err)
		}
		parts = append(parts, part)
	}
	if got, err := produce(t, parts[0], 1000); !slices.EqualFunc(got, parts[1:], bytes.Equal) {
		t.Errorf("got %x, %v", got, err)
	}
	checkBytes(t, fetch(t, parts[1:]...), parts[0])
}

func seedMessages(t testing.TB) (messages [][]byte) {
	for _, c := range foreign {
		messages = append(messages, []byte(c.message))
	}
	for encoded := range scalars {
		messages = append(messages, withScalar(encoded))
	}
	for _, s := range samples {
		own, _ := produce(t, encode(0, s), math.MaxInt)
		messages = append(messages, own...)
	}
	return messages
}

func FuzzBuilder(f *testing.F) {
	for _, m := range seedMessages(f) {
		f.Add(m)
	}
	f.Fuzz(func(t *testing.T, message []byte) {
		batch := fetch(t, message, message)
		checkRoundTrip(t, batch)
		if new(stored).readUsual(message) {
			long := slices.Concat(message, []byte(footer)) // which only the long path reads
			checkBytes(t, batch, fetch(t, long, long))
		}
	})
}
