package kafka

import (
	"bytes"
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/millrace/millrace/broker/admission/logins"
)

// bearerMessages have a bar for each separator. The malformed ones have no token.
var bearerMessages = map[string]bearer{
	"n,,|auth=Bearer a.b.c||":                           {"", []byte("a.b.c"), "/"},
	"y,a=a=2Cb,|host=h|auth=bearer  a.b=|vhost=x=y,z||": {"a,b", []byte("a.b="), "x=y,z"},
	"n,,|auth=Bearer t|logicalCluster=lkc|vhost=||":     {"", []byte("t"), "/"},
	"":                        {},
	"|":                       {},
	"n,,|auth=Bearer t|":      {},
	"n,|auth=Bearer t||":      {},
	"p=tls,,|auth=Bearer t||": {},
	"n,ann,|auth=Bearer t||":  {},
	"n,a=,|auth=Bearer t||":   {},
	"n,,|auth=Basic t||":      {},
	"n,,|auth=Bearer ||":      {},
	"n,,|vhost=x||":           {},
}

func TestParseBearer(t *testing.T) {
	for message, want := range bearerMessages {
		got, err := parseBearer([]byte(strings.ReplaceAll(message, "|", "\x01")))
		if !reflect.DeepEqual(got, want) || errors.Is(err, logins.ErrMalformed) != (want.token == nil) {
			t.Errorf("%q: %+v, %v", message, got, err)
		}
	}
}

func FuzzParseBearer(f *testing.F) {
	for message := range bearerMessages {
		f.Add([]byte(strings.ReplaceAll(message, "|", "\x01")))
	}
	f.Fuzz(func(t *testing.T, message []byte) {
		b, err := parseBearer(message)
		if err != nil {
			return
		}
		again, err := parseBearer([]byte("n,,\x01auth=Bearer " + string(b.token) + "\x01vhost=" + b.vhost + "\x01\x01"))
		if err != nil || !bytes.Equal(again.token, b.token) || again.vhost != b.vhost || !bytes.Contains(message, b.token) {
			t.Errorf("%+v is read again as %+v, %v", b, again, err)
		}
	})
}
