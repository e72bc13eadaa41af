//go:build cases

package kafka

import (
	"crypto/rand"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/broker/admission/tokens/tokentest"
	"github.com/millrace/millrace/integration/harness"
)

// BenchmarkLogins connects a crowd of one user's clients at once, each time after a change of its password, so the
// node has cached nothing. An operation's time includes the clients' own work, which for SCRAM is salting the password.
func BenchmarkLogins(b *testing.B) {
	const crowd = 50 // they all salt on this machine, and each must be done within the time for a login
	issuer := tokentest.Serve(b)
	n := harness.Start(b, harness.WithKafka, "--oauth-issuer", issuer.URL, "--oauth-resource-server-id", tokentest.Audience)
	for _, by := range []func(password string) sasl.Mechanism{
		func(password string) sasl.Mechanism { return byPlain("app", password) },
		func(password string) sasl.Mechanism { return byScram(sha256Keys, "app", password) },
		func(password string) sasl.Mechanism { return byScram(sha512Keys, "app", password) },
		func(string) sasl.Mechanism { return byToken(issuer.Token("app", "read:*/*"), nil) },
	} {
		b.Run(by("").Name(), func(b *testing.B) {
			var micros int64
			for b.Loop() {
				b.StopTimer()
				password := rand.Text()
				harness.Must(b, n.Call("PUT", n.Management+"/api/users/app", admin.Secret{Password: password, Scram: true}, nil))
				harness.Must(b, n.Call("PUT", "/api/v1/permissions/%2F/app", everything, nil))
				mechanism := by(password)
				before := n.CPU()
				b.StartTimer()
				var clients errgroup.Group
				for range crowd {
					clients.Go(func() error {
						c, err := kgo.NewClient(kgo.SeedBrokers(n.Kafka), kgo.SASL(mechanism))
						if err != nil {
							return err
						}
						defer c.Close()
						return c.Ping(b.Context())
					})
				}
				harness.Must(b, clients.Wait())
				micros += (n.CPU() - before).Microseconds()
			}
			b.ReportMetric(float64(micros)/float64(crowd*b.N), "node-µs/login")
		})
	}
}
