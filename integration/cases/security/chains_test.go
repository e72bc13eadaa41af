//go:build cases

package security

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/replication/link"
)

// The node's own certificate is good, but the authority of its clients has ended, and clients are sent to another name.
func TestCertificates_everyObstacleIsReported(t *testing.T) {
	t.Parallel()
	ended, err := link.NewAuthority("clients", time.Now().Add(-2*time.Hour), time.Hour)
	harness.Must(t, err)
	n := harness.StartSecure(t, "--tls-client-ca", rig.WriteFile(t, "ended.crt", string(ended.CertPEM)), "--advertised-tls-host", "127.0.0.2")
	if ends, err := n.Metric("/metrics", `millrace_certificate_expires_timestamp_seconds{for="clients"}`); err != nil || int64(ends) > time.Now().Unix() {
		t.Errorf("the metric has %v: %v", ends, err)
	}
	n.Run(t, "check", "tls", "--warning", "1s", "--critical", "1s").Want(2, "127.0.0.2")
	rig.AwaitProblem(t, n.Node, "certificate_expired")
	rig.Eventually(t, "the advice", func() bool { return strings.Contains(n.Run(t, "status").Text(), "does not cover") })
}
