package clients

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

func manageUsers(t *testing.T) managedCluster {
	c := manageMillrace(t)
	c.operate("user tags "+taggedUser+" administrator kafka-alter", "")
	return c
}

// wantPassword checks on each node whether the user billing can log in with a password, by SCRAM and by PLAIN.
func (c managedCluster) wantPassword(password string, works bool) {
	c.t.Helper()
	for _, addr := range c.addrs {
		for _, m := range []sasl.Mechanism{franzScram("SCRAM-SHA-512", "billing", password), plain.Auth{User: "billing", Pass: password}.AsMechanism()} {
			client, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.SASL(m))
			harness.Must(c.t, err)
			ctx, cancel := context.WithTimeout(c.t.Context(), hangs)
			err = client.Ping(ctx)
			cancel()
			client.Close()
			if works && err != nil {
				c.t.Fatalf("%s refuses %q by %s: %v", addr, password, m.Name(), err)
			} else if !works && !errors.Is(err, kerr.SaslAuthenticationFailed) {
				c.t.Fatalf("%s does not refuse %q by %s: %v", addr, password, m.Name(), err)
			}
		}
	}
}

// rotatePassword has a tool create the user billing, change its password and delete that.
func (c managedCluster) rotatePassword(set func(password string), remove func()) {
	set("first")
	c.operate("permission set billing --read ^orders", "")
	c.wantPassword("first", true)
	set("second")
	c.wantPassword("second", true)
	c.wantPassword("first", false)
	remove()
	c.wantPassword("second", false)
}

func TestKafkaLogins_kafkaConfigs(t *testing.T) {
	needKafkaTools(t)
	dir := build(t, "kafka-tools", mavenBuild)
	c := manageUsers(t)
	const billing = "--entity-type users --entity-name billing "
	k := toolboxOf(c, dir, taggedUser)
	c.rotatePassword(
		func(password string) {
			k.want(kafkaConfigs, billing+"--alter --add-config SCRAM-SHA-512=[iterations=8192,password="+password+"]", "Completed updating config for user billing.")
			k.want(kafkaConfigs, billing+"--describe", "SCRAM credential configs for user-principal 'billing' are SCRAM-SHA-512=iterations=8192")
		},
		func() { k.run(kafkaConfigs, billing+"--alter --delete-config SCRAM-SHA-512") })
	toolboxOf(c, dir, untaggedUser).wantComplaint(kafkaConfigs, billing+"--alter --add-config SCRAM-SHA-512=[password=mine]", "needs the tags administrator and kafka-alter")
}

func TestKafkaLogins_terraform(t *testing.T) {
	provider := installProvider(t)
	c := manageUsers(t)
	tf := newTerraform(c, provider)
	harness.Must(t, os.WriteFile(filepath.Join(tf.dir, "main.tf"), rig.ReadFile(t, "kafka-login-terraform/main.tf"), 0o600))
	c.rotatePassword(
		func(password string) {
			t.Setenv("TF_VAR_new_password", password)
			tf.run("apply", managedTopic{}, 0, "Apply complete!")
			tf.run("apply", managedTopic{}, 0, topicUnchanged)
		},
		func() { tf.run("destroy", managedTopic{}, 0, "Resources: 1 destroyed.") })
}
