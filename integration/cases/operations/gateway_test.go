//go:build cases

package operations

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// Some gateways drop the body of a DELETE. A dry run, and the preview before a prompt, still delete nothing.
func TestPreview_behindAGatewayThatDropsBodies(t *testing.T) {
	t.Parallel()
	n := rig.Site{T: t, Node: harness.Start(t)}
	target, err := url.Parse(n.HTTP)
	harness.Must(t, err)
	gateway := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(target)
		if r.In.Method == http.MethodDelete {
			r.Out.Body = nil
			r.Out.ContentLength = 0
		}
	}})
	defer gateway.Close()
	n.Run("stream create orders")
	n.Publish(t, "orders", harness.Messages(3, rig.NumberedMessage)...)
	n.Run("tracking set orders billing 1 --yes")
	n.Run("user add app --no-password")

	n.Run("tracking delete orders billing --dry-run --addr " + gateway.URL)
	n.Expect(0, "billing", "tracking list orders")
	n.Expect(2, "--yes", "user delete app --addr "+gateway.URL)
	n.Expect(0, "app", "user list")
}
