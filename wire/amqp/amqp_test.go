package amqp

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/millrace/millrace/wire/internal/amqp10"
)

// An empty want means that the whole message is shown as its body.
var examples = []struct{ name, hex, want string }{
	{"empty", "", `{"body":""}`},
	{"not AMQP", "6869", `{"body":"hi"}`},
	{"empty body", "005375 a000", `{"body":""}`},
	{"binary body", "005375 a004deadbeef", `{"body_base64":"3q2+7w=="}`},
	{"two data sections", "005375 a00168 005375 b00000000169", `{"body":"hi"}`},
	{"header and long descriptor", "005370 45 00800000000000000077 a1026869", `{"body":"hi"}`},
	{"properties", "005373 c00a04 5307 a00175 40 a10173 005375 a000", `{"message_id":7,"user_id":"u","subject":"s","body":""}`},
	{"UUID without a body", "005373 c01201 98000102030405060708090a0b0c0d0e0f", `{"message_id":"00010203-0405-0607-0809-0a0b0c0d0e0f"}`},
	{"binary property", "005374 c10702 a1016b a001ff", `{"application_properties":{"k":{"base64":"/w=="}}}`},
	{"numeric key", "005372 c10402 5301 41", `{"annotations":{"1":true}}`},
	{"signs", "005377 c00904 51ff 50ff 61fffe 43", `{"body_value":[-1,255,-2,0]}`},
	{"large number", "005377 80ffffffffffffffff", `{"body_value":"18446744073709551615"}`},
	{"NaN", "005377 727fc00000", `{"body_value":"NaN"}`},
	{"array", "005377 e00402 56 0100", `{"body_value":[true,false]}`},
	{"described value", "005377 00a30178 73000000e9", `{"body_value":"é"}`},
	{"sequences", "005376 c0020141 005376 c0020142", `{"body_value":[true,false]}`},
	{"truncated", "005375 a00568", ""},
	{"trailing bytes", "005375 a00168 ff", ""},
	{"key without a value", "005374 c10401 a1016b", ""},
	{"properties are not a list", "005373 41", ""},
	{"two values", "005377 41 005377 42", ""},
	{"four billion nulls", "005377 f000000005 ffffffff 40", ""},
	{"endless descriptors", "005377" + strings.Repeat("00", 1000), ""},
}

func unhex(t testing.TB, text string) []byte {
	b, err := hex.DecodeString(strings.ReplaceAll(text, " ", ""))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func asJSON(t *testing.T, m Message) string {
	text, err := json.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestDecode(t *testing.T) {
	for _, c := range examples {
		message := unhex(t, c.hex)
		if c.want == "" {
			c.want = asJSON(t, Raw(message))
		}
		if got := asJSON(t, Decode(message)); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}

// A message with too many values, or with too deep a nesting, stays raw.
func TestDecode_limits(t *testing.T) {
	var deep any
	for range DepthMax {
		deep = List{deep}
	}
	for _, largest := range []any{deep, make(List, ValuesMax-1)} {
		if Decode(AppendSection(nil, amqp10.SectionValue, largest)).Value == nil {
			t.Error("a message at the limit is not decoded")
		}
		if beyond := AppendSection(nil, amqp10.SectionValue, List{largest}); !reflect.DeepEqual(Decode(beyond), Raw(beyond)) {
			t.Error("a message beyond the limit is decoded")
		}
	}
}

func TestAppendSection(t *testing.T) {
	long := strings.Repeat("x", 256)
	p := Properties{MessageID: long, UserID: []byte("u"), ContentType: Symbol("text/plain"), CreationTime: Timestamp(5)}
	message := AppendSection(nil, SectionProperties, p.List())
	message = AppendSection(message, SectionApplicationProperties, Map{"a", int64(-3), "b", 1.5, "c", true, "d", false})
	want := `{"message_id":"` + long + `","user_id":"u","content_type":"text/plain","creation_time_ms":5,` +
		`"application_properties":{"a":-3,"b":1.5,"c":true,"d":false},"body":"hi"}`
	if got := asJSON(t, Decode(AppendData(message, []byte("hi")))); got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

// FuzzDecode checks that any input becomes JSON, and that any body comes back from JSON unchanged.
func FuzzDecode(f *testing.F) {
	for _, c := range examples {
		f.Add(unhex(f, c.hex))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		before := bytes.Clone(b)
		asJSON(t, Decode(b))
		var back Message
		if err := json.Unmarshal([]byte(asJSON(t, Decode(AppendData(nil, b)))), &back); err != nil {
			t.Fatal(err)
		}
		if back.Text != nil {
			back.Binary = []byte(*back.Text)
		}
		if !bytes.Equal(back.Binary, before) {
			t.Errorf("%x came back as %x", before, back.Binary)
		}
	})
}
