package socket

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

const (
	ends4 = "\xc0\x00\x02\x07\xc0\x00\x02\x01\x9c\x40\x15\xb0"
	host6 = "\x20\x01\x0d\xb8\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"
)

var proxyHeaders = []struct {
	header, client string
	err            error
}{
	{"PROXY TCP4 192.0.2.7 192.0.2.1 40000 5552\r\n", "192.0.2.7:40000", nil},
	{"PROXY TCP6 2001:db8::7 2001:db8::1 40000 5552\r\n", "[2001:db8::7]:40000", nil},
	{"PROXY UNKNOWN\r\n", "", nil},
	{"PROXY UNKNOWN ::1 ::1 1 1\r\n", "", nil},
	{proxySignature + "\x21\x11\x00\x0c" + ends4, "192.0.2.7:40000", nil},
	{proxySignature + "\x21\x11\x00\x10" + ends4 + "\x04\x00\x01\x00", "192.0.2.7:40000", nil}, // with an extension
	{proxySignature + "\x21\x21\x00\x24" + host6 + "\x07" + host6 + "\x01\x9c\x40\x15\xb0", "[2001:db8::7]:40000", nil},
	{proxySignature + "\x20\x00\x00\x00", "", nil},
	{proxySignature + "\x20\x11\x00\x0c" + ends4, "", nil},
	{proxySignature + "\x21\x00\x00\x00", "", nil},

	{"AMQP\x00\x00\x09\x01", "", ErrProxyHeader},
	{"PROXY \r\n", "", ErrProxyHeader},
	{"PROXY TCP4 192.0.2.7 192.0.2.1 40000\r\n", "", ErrProxyHeader},
	{"PROXY TCP4 example.com 192.0.2.1 40000 5552\r\n", "", ErrProxyHeader},
	{"PROXY TCP4 192.0.2.7 192.0.2.1 65536 5552\r\n", "", ErrProxyHeader},
	{"PROXY " + strings.Repeat("x", 200), "", ErrProxyHeader},
	{proxySignature[:11] + "x\x21\x11\x00\x0c" + ends4, "", ErrProxyHeader},
	{proxySignature + "\x31\x11\x00\x0c" + ends4, "", ErrProxyHeader},
	{proxySignature + "\x21\x11\x00\x0b" + ends4, "", ErrProxyHeader},
	{proxySignature + "\x21\x11\xff\xff" + ends4, "", io.EOF},
}

func TestProxyHeader(t *testing.T) {
	for _, row := range proxyHeaders {
		in := strings.NewReader(row.header + "next")
		client, err := readProxyHeader(iotest.OneByteReader(in))
		if !errors.Is(err, row.err) || client.IsValid() != (row.client != "") || client.IsValid() && client.String() != row.client {
			t.Errorf("%q gives %v and %v", row.header, client, err)
		}
		if err == nil && in.Len() != len("next") {
			t.Errorf("%q leaves %d bytes", row.header, in.Len())
		}
	}
}

// The result depends only on the bytes that were read, and all of them are needed.
func FuzzProxyHeader(f *testing.F) {
	for _, row := range proxyHeaders {
		f.Add(row.header)
	}
	f.Fuzz(func(t *testing.T, input string) {
		in := strings.NewReader(input)
		client, err := readProxyHeader(in)
		if rest, found, failed := SkipProxyHeader(strings.NewReader(input)); failed == nil {
			want := input
			if found {
				want = input[len(input)-in.Len():]
			}
			if got, _ := io.ReadAll(rest); string(got) != want || found != (err == nil) {
				t.Errorf("skipping leaves %q of %q", got, input)
			}
		}
		if err != nil {
			return
		}
		header := input[:len(input)-in.Len()]
		if again, err := readProxyHeader(strings.NewReader(header)); again != client || err != nil || !LooksProxied([]byte(header)) {
			t.Errorf("%q alone gives %v and %v, not %v", header, again, err, client)
		}
		if _, err := readProxyHeader(strings.NewReader(header[:len(header)-1])); err == nil {
			t.Errorf("%q passes without its last byte", header)
		}
	})
}
