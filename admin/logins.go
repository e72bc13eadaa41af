package admin

import (
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"strings"

	"github.com/millrace/millrace/logins"
)

// login checks the password of a request. The stream port uses the same guard, so both
// ports share one limit on guesses.
func login(guard *logins.Guard, req *http.Request) (user string, err error) {
	user, password, ok := req.BasicAuth()
	if !ok {
		return "", errNoCredentials
	}
	from := logins.Origin{Port: logins.HTTP, Address: origin(req)}
	switch err := guard.Password(req.Context(), from, user, []byte(password)); {
	case errors.Is(err, logins.ErrLate):
		return "", fmt.Errorf("%w: %w", errLateLogin, err)
	case errors.Is(err, logins.ErrLimited):
		return "", errLimitedLogin
	case errors.Is(err, logins.ErrLoopbackOnly):
		return "", errLoopbackLogin
	case err != nil:
		return "", errBadCredentials
	}
	return user, nil
}

// proxyHeaders show that a request came through a proxy.
var proxyHeaders = []string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-Ip", "Via"}

// origin returns the client's address. A proxy on this machine would make every client
// look local, and users such as guest may log in from loopback only. So a forwarded request
// never counts as local: it gets the address that the nearest proxy saw, or 0.0.0.0. Only a
// proxy on this machine is trusted, because others could invent addresses to evade limits.
func origin(req *http.Request) netip.Addr {
	remote, err := netip.ParseAddrPort(req.RemoteAddr)
	if err != nil {
		return netip.IPv4Unspecified()
	}
	address := remote.Addr().Unmap()
	if !address.IsLoopback() {
		return address
	}
	for _, name := range proxyHeaders {
		if _, forwarded := req.Header[name]; forwarded {
			return seenByProxy(req)
		}
	}
	return address
}

func seenByProxy(req *http.Request) netip.Addr {
	seen := strings.Join(req.Header.Values("X-Forwarded-For"), ",")
	seen = strings.TrimSpace(seen[strings.LastIndex(seen, ",")+1:])
	address, err := netip.ParseAddr(seen)
	if err != nil {
		with, _ := netip.ParseAddrPort(seen) // some proxies add the port
		address = with.Addr()
	}
	if address = address.Unmap(); !address.IsValid() || address.IsLoopback() {
		return netip.IPv4Unspecified()
	}
	return address
}
