package kafka

import (
	"reflect"
	"testing"
)

// FuzzShortcuts: the readers of usual records and headers agree with the general ones.
func FuzzShortcuts(f *testing.F) {
	f.Add([]byte("\x10\x00\x00\x00\x02k\x02a\x00"))
	f.Add([]byte("\x12\x00\x81\x01\x80\x01\x01\x00\x00\x00"))
	f.Add([]byte("\x12\x00\x00\x80\x80\x01\x01\x00\x00\x00"))
	f.Add([]byte("\x02a\x04bc"))
	f.Fuzz(func(t *testing.T, data []byte) {
		fast, general := reader{data: data}, reader{data: data}
		var got, want record
		ok := general.anyRecord(&want)
		if fast.record(&got) != ok || ok && (fast.at != general.at || !reflect.DeepEqual(got, want)) {
			t.Errorf("got the record %+v, want %+v, %t", got, want, ok)
		}
		fast, general = reader{data: data}, reader{data: data}
		name, value := fast.header()
		if want := (header{name: general.bytes(), value: general.bytes()}); !reflect.DeepEqual(header{name: name, value: value}, want) || !reflect.DeepEqual(fast, general) {
			t.Errorf("got the header %q: %q, want %q", name, value, want)
		}
	})
}
