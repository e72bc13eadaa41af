package remote

import (
	"net/http"
	"net/url"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/shell"
)

// redirectsMax allows for a redirect from http to https and for a further proxy.
const redirectsMax = 3

// checkRedirect follows a redirect only for a read-only request that keeps its path and query, as
// when a proxy redirects from http to https. Any other redirect could make the command act on
// something that the user did not name.
func checkRedirect(next *http.Request, via []*http.Request) error {
	first := via[0]
	readOnly := first.Method == http.MethodGet || first.Method == http.MethodHead
	if readOnly && len(via) <= redirectsMax && next.URL.RequestURI() == first.URL.RequestURI() {
		return nil
	}
	return http.ErrUseLastResponse
}

// redirected reports a redirect that was not followed. It returns nil for other responses.
func redirected(res *http.Response) *terminal.Problem {
	to, err := res.Location()
	if err != nil || res.StatusCode < 300 || res.StatusCode >= 400 {
		return nil
	}
	p := terminal.Fail(terminal.Failed, "%s %s was redirected to %s", res.Request.Method, res.Request.URL.Path, to.Redacted()).
		Because("a command acts only on what it names, so it does not follow a redirect")
	if to.RequestURI() == res.Request.URL.RequestURI() {
		base := url.URL{Scheme: to.Scheme, Host: to.Host}
		p.Suggest(shell.Words("--addr", base.String()))
	}
	return p
}
