//go:build cases

package security

import (
	"context"
	"crypto/tls"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// A running node loads a new certificate, and shows it to new connections on the stream and HTTP
// ports. Existing connections stay open.
func TestSecure_renewed(t *testing.T) {
	t.Parallel()
	n := harness.StartSecure(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	conn, err := client.Dial(ctx, client.Config{Addr: n.StreamTLS, TLS: n.Client(t, "guest"), External: true})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if conn.Server.AdvertisedAddr != "localhost:"+n.StreamTLS[strings.LastIndex(n.StreamTLS, ":")+1:] {
		t.Errorf("over TLS %s is advertised, not %s", conn.Server.AdvertisedAddr, n.StreamTLS)
	}
	shown := func(addr string) string {
		t.Helper()
		c, err := tls.Dial("tcp", addr, n.Client(t, ""))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		return c.ConnectionState().PeerCertificates[0].SerialNumber.String()
	}
	renewed := n.Renew(t).SerialNumber.String()
	rig.Eventually(t, "both ports show the new certificate", func() bool { return shown(n.StreamTLS) == renewed && shown(n.HTTPTLS) == renewed })
	if _, err := conn.Metadata(ctx, "s"); err != nil {
		t.Errorf("who was connected is not any more: %v", err)
	}
}
