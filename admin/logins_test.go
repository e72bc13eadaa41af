package admin

import (
	"net/http"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/broker/admission/logins"
)

func TestSenderAddress(t *testing.T) {
	for _, row := range []struct {
		name, remote  string
		header, value string
		want          string
	}{
		{"loopback", "127.0.0.1:5", "", "", "127.0.0.1"},
		{"IPv6 loopback", "[::1]:5", "", "", "::1"},
		{"elsewhere", "192.0.2.7:5", "", "", "192.0.2.7"},
		{"elsewhere, and says another", "192.0.2.7:5", "X-Forwarded-For", "198.51.100.1", "192.0.2.7"},
		{"a proxy here", "127.0.0.1:5", "X-Forwarded-For", "198.51.100.1", "198.51.100.1"},
		{"the nearest proxy counts", "127.0.0.1:5", "X-Forwarded-For", "127.0.0.1, 198.51.100.1", "198.51.100.1"},
		{"with a port", "127.0.0.1:5", "X-Forwarded-For", "198.51.100.1:99", "198.51.100.1"},
		{"IPv6 with a port", "127.0.0.1:5", "X-Forwarded-For", "[2001:db8::1]:99", "2001:db8::1"},
		{"never loopback", "127.0.0.1:5", "X-Forwarded-For", "127.0.0.1", "0.0.0.0"},
		{"nothing of use", "127.0.0.1:5", "X-Forwarded-For", "unknown", "0.0.0.0"},
		{"empty", "127.0.0.1:5", "X-Forwarded-For", "", "0.0.0.0"},
		{"Forwarded", "127.0.0.1:5", "Forwarded", "for=127.0.0.1", "0.0.0.0"},
		{"Via", "[::1]:5", "Via", "1.1 proxy", "0.0.0.0"},
	} {
		req := &http.Request{RemoteAddr: row.remote, Header: http.Header{}}
		if row.header != "" {
			req.Header.Set(row.header, row.value)
		}
		if got := senderAddress(req); got != netip.MustParseAddr(row.want) {
			t.Errorf("%s: %s, want %s", row.name, got, row.want)
		}
	}
}

// TestLogin_lateIsNotWrong: a password that nobody got to check is not said to be wrong.
func TestLogin_lateIsNotWrong(t *testing.T) {
	s := newFixture(t).server()
	synctest.Test(t, func(t *testing.T) {
		s.Sessions.guard = logins.New(logins.Config{
			WrongMax: 10, Timeout: time.Second,
			Stored: func(string) (string, bool) { return "secret", true },
			Proves: func(string, []byte) bool { time.Sleep(time.Minute); return true },
		})
		if res, body := call(t, s.Handler(), "root", "GET", "/api/v1/streams", nil); res.StatusCode != http.StatusServiceUnavailable {
			t.Errorf("it is answered %d: %s", res.StatusCode, body)
		}
		time.Sleep(time.Minute)
	})
}
