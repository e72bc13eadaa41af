package remote

import (
	"net/http"
	"net/url"

	"github.com/millrace/millrace/cmd/millrace/exit"
)

// redirectsMax bounds how often a request is sent on: from http to https, and
// perhaps past one more proxy.
const redirectsMax = 3

// checkRedirect lets the client follow a redirect only if nothing can go wrong:
// the request changes nothing, and the new address has the same path and query.
// A proxy that leads from http to https does that. Any other redirect leads to
// something that the command did not name.
func checkRedirect(next *http.Request, via []*http.Request) error {
	first := via[0]
	looks := first.Method == http.MethodGet || first.Method == http.MethodHead
	if looks && len(via) <= redirectsMax && next.URL.RequestURI() == first.URL.RequestURI() {
		return nil
	}
	return http.ErrUseLastResponse
}

// redirected says where an answer would have led, or is nil if that is no redirect.
func redirected(res *http.Response) *exit.Problem {
	to, err := res.Location()
	if err != nil || res.StatusCode < 300 || res.StatusCode >= 400 {
		return nil
	}
	p := exit.Fail(exit.Failed, "%s %s was redirected to %s", res.Request.Method, res.Request.URL.Path, to.Redacted()).
		Because("a command acts only on what it names, so it does not follow a redirect")
	if to.RequestURI() == res.Request.URL.RequestURI() {
		base := url.URL{Scheme: to.Scheme, Host: to.Host}
		p.Suggest("--addr " + base.String())
	}
	return p
}
