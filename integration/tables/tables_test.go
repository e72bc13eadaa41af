package tables

import (
	"bytes"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/packed/packedtest"
)

func TestCheck(t *testing.T) {
	b := func(s string) []byte { return []byte(s) }
	written := Written{
		{0, b("a"), b("1"), false}, {1, b("b"), b("1"), false}, {2, nil, b("x"), false}, {3, b("b"), nil, false}, {5, b("a"), b("2"), false},
	}
	pick := func(at ...int) (got []Message) {
		for _, i := range at {
			got = append(got, written[i])
		}
		return got
	}
	for _, c := range []struct {
		name        string
		got         []Message
		first, next uint64
		want        string
	}{
		{"as written", written, 0, 6, ""},
		{"cleaned", pick(2, 3, 4), 0, 6, ""},
		{"purged", pick(2, 4), 0, 6, ""},
		{"an earlier end", pick(0, 2), 0, 5, ""},
		{"after retention", pick(4), 3, 6, ""},
		{"a value without its tombstone", pick(1, 2, 4), 0, 6, "has returned"},
		{"before the horizon", pick(2, 3), 0, 5, "is missing"},
		{"an old value", pick(0, 2), 0, 6, "old value"},
		{"without the message that has no key", pick(4), 0, 6, "nothing can replace"},
		{"another offset", []Message{{4, b("a"), b("2"), false}}, 4, 6, "T2"},
		{"an empty value for a null", []Message{{3, b("b"), b(""), false}}, 3, 4, "T2"},
		{"out of order", pick(4, 2), 0, 6, "T2"},
	} {
		err := written.Check(c.got, c.first, c.next)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", c.name, err, c.want)
		}
	}
}

func TestHolds_decompresses(t *testing.T) {
	value := bytes.Repeat([]byte("secret "), 20)
	for _, codec := range packedtest.Codecs {
		file := append([]byte("\x91\x00\x00\x00 torn"), packedtest.Entry(codec, packedtest.Record{Value: value})...)
		if !Holds(file, value) || Holds(file, []byte("other")) {
			t.Errorf("codec %d: wrong result", codec)
		}
	}
}
