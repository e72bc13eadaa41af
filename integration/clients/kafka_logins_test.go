package clients

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/broker/admission/tokens/tokentest"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// The programs in the folders kafka-login-* connect to BROKERS with MECHANISM, LOGIN and PASSWORD. For each line of
// their input they store a record in the topic logins, and print "stored". With TOKEN_URL, the login and the password
// are those for an issuer of tokens, and the virtual host is shop.

var scramMechanisms = []string{"SCRAM-SHA-256", "SCRAM-SHA-512"}

func installLoginProgram(t *testing.T, library string) program {
	switch library {
	case "java":
		return language{name: "kafka-login-java", build: mavenBuild, command: java}.install(t)
	case "sarama":
		return language{name: "kafka-login-sarama", build: goBuild, command: []string{"./program"}}.install(t)
	}
	return language{name: "kafka-login-python", build: pipInstall, command: append(slices.Clone(python), library)}.install(t)
}

func franzScram(mechanism, user, password string) sasl.Mechanism {
	if mechanism == scramMechanisms[0] {
		return scram.Auth{User: user, Pass: password}.AsSha256Mechanism()
	}
	return scram.Auth{User: user, Pass: password}.AsSha512Mechanism()
}

// Only the user app may enter the virtual host that has the topic, so a stored record shows who has logged in.
func TestKafkaLogins_scram(t *testing.T) {
	needKafkaApplications(t)
	const login, password = "shop:app", "pass word,="
	n := harness.StartCluster(t, 1, harness.WithKafka).Nodes[0]
	n.Run(t, "MILLRACE_NEW_PASSWORD="+password, "user", "add", "app", "--scram").Want(0)
	addLoginsTopic(t, n)
	rig.WantCommand(t, n, "permission set app shop --read .* --write .*", 0, "")
	each := func(t *testing.T, test func(t *testing.T, mechanism string)) {
		for _, mechanism := range scramMechanisms {
			t.Run(mechanism, func(t *testing.T) { test(t, mechanism) })
		}
	}
	for _, library := range []string{"java", "librdkafka", "kafka-python", "sarama"} {
		t.Run(library, func(t *testing.T) {
			p := installLoginProgram(t, library)
			each(t, func(t *testing.T, mechanism string) {
				p.start(t, library, "BROKERS="+n.Kafka, "MECHANISM="+mechanism, "LOGIN="+login, "PASSWORD="+password).wantAnswer(library, "stored")
			})
		})
	}
	t.Run("franz-go", func(t *testing.T) {
		each(t, func(t *testing.T, mechanism string) {
			client, err := kgo.NewClient(kgo.SeedBrokers(n.Kafka), kgo.SASL(franzScram(mechanism, login, password)))
			harness.Must(t, err)
			defer client.Close()
			ctx, cancel := context.WithTimeout(t.Context(), hangs)
			defer cancel()
			harness.Must(t, client.ProduceSync(ctx, &kgo.Record{Topic: "logins"}).FirstErr())
		})
	})
	t.Run("kcat", func(t *testing.T) { // Debian's has a librdkafka that sends its nonce twice
		t.Log(run(t, ".", "sh", "-c", "kcat -V | grep Version"))
		each(t, func(t *testing.T, mechanism string) {
			list := func(password string) string {
				out, _ := exec.CommandContext(t.Context(), "kcat", "-b", n.Kafka, "-L", "-m", "10", "-X", "security.protocol=SASL_PLAINTEXT",
					"-X", "sasl.mechanism="+mechanism, "-X", "sasl.username="+login, "-X", "sasl.password="+password).CombinedOutput() // the text tells
				return string(out)
			}
			wantParts(t, list(password), `topic "logins" with 1 partitions`)
			wantParts(t, list("wrong"), "millrace user passwd --scram")
		})
	})
}

func addLoginsTopic(t *testing.T, n *harness.Node) {
	rig.WantCommand(t, n, "vhost add shop", 0, "")
	rig.WantCommand(t, n, "stream create logins --vhost shop --partitions 1", 0, "")
}

// Each library fetches its tokens by its own code for OAuth 2, and must keep one connection through two expiries.
func TestKafkaLogins_renewTokens(t *testing.T) {
	needKafkaApplications(t)
	const lifetime = 30 * time.Second // Java may renew when only a twentieth is left
	for _, library := range []string{"java", "librdkafka"} {
		t.Run(library, func(t *testing.T) {
			t.Parallel()
			p := installLoginProgram(t, library)
			issuer := tokentest.Serve(t)
			var issued atomic.Int64
			endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				issued.Add(1)
				token := issuer.Token("app", "write:shop/logins*", tokentest.Until(time.Now().Add(lifetime)))
				w.Header().Set("Content-Type", "application/json")
				_ = json.NewEncoder(w).Encode(map[string]string{"access_token": token, "token_type": "Bearer"}) // the client may be gone
			}))
			defer endpoint.Close()
			n := harness.StartCluster(t, 1, harness.WithKafka, "--oauth-issuer", issuer.URL, "--oauth-resource-server-id", tokentest.Audience).Nodes[0]
			addLoginsTopic(t, n)
			producer := p.start(t, library, "BROKERS="+n.Kafka, "MECHANISM=OAUTHBEARER", "LOGIN=app", "PASSWORD=secret", "TOKEN_URL="+endpoint.URL)
			producing := func() string {
				producer.wantAnswer(library, "stored")
				var names []string
				for _, c := range rig.GetJSON[admin.Across[admin.Connection]](t, n, "/api/v1/connections").Items {
					if c.Publishers > 0 {
						names = append(names, fmt.Sprint(c.Name, " of ", c.User))
					}
				}
				return strings.Join(names, ", ")
			}
			first := producing()
			wantParts(t, first, "oauth:app")
			records := 0
			for end := time.Now().Add(2*lifetime + 5*time.Second); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
				producer.wantAnswer(library, "stored")
				records++
			}
			if last := producing(); last != first || issued.Load() < 3 {
				t.Errorf("with %d tokens, the connection was %s, and is %s", issued.Load(), first, last)
			}
			t.Logf("FIGURE %s: %d records and %d tokens on %s", t.Name(), records, issued.Load(), first)
		})
	}
}
