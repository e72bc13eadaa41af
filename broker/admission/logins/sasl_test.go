package logins

import (
	"bytes"
	"errors"
	"strings"
	"testing"
)

func amqField(name string, kind byte, value string) string {
	return string([]byte{byte(len(name))}) + name + string(kind) +
		string([]byte{0, 0, byte(len(value) >> 8), byte(len(value))}) + value
}

func TestParseCredentials(t *testing.T) {
	login, password := amqField("LOGIN", 'S', "ann"), amqField("PASSWORD", 'S', "pw")
	for _, row := range []struct {
		name, mechanism, data string
		user, password        string
		err                   error
	}{
		{name: "plain", mechanism: "PLAIN", data: "\x00ann\x00pw", user: "ann", password: "pw"},
		{name: "plain empty password", mechanism: "PLAIN", data: "\x00ann\x00", user: "ann"},
		{name: "plain empty user", mechanism: "PLAIN", data: "\x00\x00pw", password: "pw"},
		{name: "plain nothing", mechanism: "PLAIN", err: ErrMalformed},
		{name: "plain no separator", mechanism: "PLAIN", data: "annpw", err: ErrMalformed},
		{name: "plain one separator", mechanism: "PLAIN", data: "\x00ann", err: ErrMalformed},
		{name: "plain three separators", mechanism: "PLAIN", data: "\x00ann\x00p\x00w", err: ErrMalformed},
		{name: "plain 100 separators", mechanism: "PLAIN", data: strings.Repeat("\x00", 100), err: ErrMalformed},
		{name: "plain authorization id", mechanism: "PLAIN", data: "eve\x00ann\x00pw", err: ErrMalformed},
		{name: "amqplain", mechanism: "AMQPLAIN", data: login + password, user: "ann", password: "pw"},
		{name: "amqplain other order", mechanism: "AMQPLAIN", data: password + amqField("x", 'S', "y") + login, user: "ann", password: "pw"},
		{name: "amqplain no password", mechanism: "AMQPLAIN", data: login, err: ErrMalformed},
		{name: "amqplain wrong type", mechanism: "AMQPLAIN", data: login + amqField("PASSWORD", 'x', "pw"), err: ErrMalformed},
		{name: "amqplain truncated", mechanism: "AMQPLAIN", data: (login + password)[:len(login+password)-1], err: ErrMalformed},
		{name: "external", mechanism: "EXTERNAL", err: ErrMechanism},
		{name: "anonymous", mechanism: "ANONYMOUS", err: ErrMechanism},
		{name: "lower case", mechanism: "plain", data: "\x00ann\x00pw", err: ErrMechanism},
	} {
		t.Run(row.name, func(t *testing.T) {
			user, password, err := parseSASL(row.mechanism, []byte(row.data))
			if !errors.Is(err, row.err) || user != row.user || string(password) != row.password {
				t.Fatalf("%q %q %v, want %q %q %v", user, password, err, row.user, row.password, row.err)
			}
		})
	}
}

func FuzzParseCredentials(f *testing.F) {
	f.Add("PLAIN", []byte("\x00ann\x00pw"))
	f.Add("AMQPLAIN", []byte(amqField("LOGIN", 'S', "ann")+amqField("PASSWORD", 'S', "pw")))
	f.Fuzz(func(t *testing.T, mechanism string, data []byte) {
		_, password, err := parseSASL(mechanism, data)
		if err == nil && !bytes.Contains(data, password) {
			t.Fatalf("password %q is not in %q", password, data)
		}
	})
}
