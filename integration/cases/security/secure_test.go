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

// A cluster may offer its clients only the TLS port, so the check can try that one instead.
func TestSecure_checkAdvertised(t *testing.T) {
	t.Parallel()
	check := func(n *harness.Node, flags ...string) harness.Outcome {
		return n.Run(t, append([]string{"check", "advertised"}, flags...)...)
	}
	n := harness.StartSecure(t, "--advertised-port", "1")
	api := "--addr=https://" + n.HTTPTLS
	check(n.Node, api, "--ca", n.File("ca.crt"), "--tls=false").Want(2, "connect to localhost:1", "--tls")
	check(n.Node, api, "--ca", n.File("ca.crt")).Want(0) // a password for https must not cross the plain port
	check(n.Node, api, "--ca", n.File("ca.crt"), "--tls").Want(0, "reached the advertised address of 1 node")

	n = harness.StartSecure(t, "--advertised-tls-port", "1")
	check(n.Node, "--addr=https://"+n.HTTPTLS, "--ca", n.File("ca.crt"), "--tls").Want(2, "connect to localhost:1", "advertised.tls_port")
	check(harness.Start(t), "--tls").Want(2, "advertises no TLS port")
}
