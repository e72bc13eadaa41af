package clients

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// providerBuild builds inside Go's module cache, because go install refuses a module with a replace directive.
const providerBuild = `provider=github.com/Mongey/terraform-provider-kafka@v0.13.1 && go mod download $provider &&
	go -C "$(go list -m -f '{{.Dir}}' $provider)" build -o "$PWD/terraform-provider-kafka" .`

// commonTopic has ten configs that teams often declare.
var commonTopic = managedTopic{name: "orders", partitions: 3, configs: map[string]string{
	"cleanup.policy":                 "delete",
	"compression.type":               "lz4",
	"delete.retention.ms":            "86400000",
	"max.message.bytes":              "2097152",
	"min.insync.replicas":            "2",
	"retention.bytes":                "10737418240",
	"retention.ms":                   "604800000",
	"segment.bytes":                  "268435456",
	"segment.ms":                     "3600000",
	"unclean.leader.election.enable": "false",
}}

// A terraform is a folder with main.tf and its state, in which OpenTofu runs as one user.
type terraform struct {
	cluster managedCluster
	dir     string
	user    string
	factor  int
}

// installProvider returns the folder of Terraform's Kafka provider.
func installProvider(t *testing.T) string {
	needKafkaTools(t)
	if os.Getenv("TOFU") == "" {
		t.Skip("set TOFU to the path of OpenTofu")
	}
	return build(t, "kafka-terraform", providerBuild)
}

// newTerraform names the provider's folder in OpenTofu's settings, so that nothing is downloaded and no init is needed.
func newTerraform(c managedCluster, provider string) terraform {
	dir := c.t.TempDir()
	settings := fmt.Sprintf("provider_installation {\n  dev_overrides {\n    \"Mongey/kafka\" = %q\n  }\n}\n", provider)
	harness.Must(c.t, os.WriteFile(filepath.Join(dir, "settings.tfrc"), []byte(settings), 0o600))
	harness.Must(c.t, os.WriteFile(filepath.Join(dir, "main.tf"), rig.ReadFile(c.t, filepath.Join(provider, "main.tf")), 0o600))
	return terraform{cluster: c, dir: dir, user: taggedUser, factor: 3}
}

// run checks the exit code of a command and parts of its output, in which each run of white space counts as one blank.
func (tf terraform) run(verb string, topic managedTopic, code int, parts ...string) {
	t := tf.cluster.t
	t.Helper()
	variables, err := json.Marshal(map[string]any{"brokers": tf.cluster.addrs, "login": tf.user, "password": countingPassword,
		"name": topic.name, "partitions": topic.partitions, "factor": tf.factor, "configs": topic.configs})
	harness.Must(t, err)
	harness.Must(t, os.WriteFile(filepath.Join(tf.dir, "terraform.tfvars.json"), variables, 0o600))
	ctx, cancel := context.WithTimeout(t.Context(), hangs)
	defer cancel()
	command := exec.CommandContext(ctx, os.Getenv("TOFU"), verb, "-auto-approve", "-no-color", "-input=false")
	command.Dir = tf.dir
	command.Env = append(os.Environ(), "TF_CLI_CONFIG_FILE="+filepath.Join(tf.dir, "settings.tfrc"))
	out, err := command.CombinedOutput()
	if command.ProcessState.ExitCode() != code {
		t.Fatalf("%s ended with %v, want the exit code %d:\n%s", verb, err, code, out)
	}
	text := strings.Join(strings.Fields(string(out)), " ")
	if _, failure, failed := strings.Cut(text, "Error: "); failed {
		t.Logf("%s failed with: %s", verb, failure)
	}
	wantParts(t, text, parts...)
}

// What OpenTofu prints at the end of an apply.
const (
	topicAdded     = "Resources: 1 added, 0 changed, 0 destroyed."
	topicChanged   = "Resources: 0 added, 1 changed, 0 destroyed."
	topicUnchanged = "No changes. Your infrastructure matches the configuration."
)

func TestKafkaTerraform(t *testing.T) {
	provider := installProvider(t)
	onKafkaAndMillrace(t, func(t *testing.T, c managedCluster) {
		tf := newTerraform(c, provider)
		tf.run("apply", commonTopic, 0, topicAdded)
		c.wantTopic(commonTopic)
		c.fill(commonTopic, 0)
		tf.run("apply", commonTopic, 0, topicUnchanged)

		grown := commonTopic.with(5, "retention.ms", "2592000000")
		tf.run("apply", grown, 0, topicChanged)
		c.wantTopic(grown)
		c.fill(grown, 3)
		tf.run("apply", grown, 0, topicUnchanged)
		if c.millrace != nil {
			c.operate("stream retention orders-0", "max-age 30d")
			c.operate("stream retention orders-4", "max-age 30d")
		}

		fewer := grown.with(5, "retention.bytes", "", "segment.ms", "")
		tf.run("apply", fewer, 0, topicChanged)
		c.wantTopic(fewer)
		tf.run("apply", fewer, 0, topicUnchanged)
		c.wantRecords("orders", 0, 0, 0, 0, 0)

		tf.run("destroy", fewer, 0, "Resources: 1 destroyed.")
		c.wantNoTopic("orders")
	})
}

func TestKafkaTerraform_refusals(t *testing.T) {
	provider := installProvider(t)
	start := func(t *testing.T) (managedCluster, terraform) {
		c := manageMillrace(t)
		return c, newTerraform(c, provider)
	}
	t.Run("without-the-tag", func(t *testing.T) {
		c, tf := start(t)
		tf.user = untaggedUser
		tf.run("apply", commonTopic, 0, topicAdded)
		c.fill(commonTopic, 0)
		tf.run("apply", commonTopic.with(3, "retention.ms", "1000"), 1, "kafka-alter")
		tf.run("apply", commonTopic.with(5), 1, "kafka-alter")
		c.wantTopic(commonTopic)
		tf.run("apply", commonTopic, 0, topicUnchanged)
		c.wantRecords("orders", 0, 0, 0)
	})
	t.Run("wrong-factor", func(t *testing.T) {
		c, tf := start(t)
		tf.factor = 1
		tf.run("apply", commonTopic, 0, topicAdded)
		c.fill(commonTopic, 0)
		tf.run("apply", commonTopic, 1, "will be updated in-place", "replication_factor = 3 -> 1", "Replication-factor is invalid")
		c.wantTopic(commonTopic)
		tf.factor = 3
		tf.run("apply", commonTopic, 0, topicUnchanged)
		c.wantRecords("orders", 0, 0, 0)
	})
	t.Run("operators-retention", func(t *testing.T) {
		c, tf := start(t)
		tf.run("apply", commonTopic, 0, topicAdded)
		c.fill(commonTopic, 0)
		c.operate("stream retention orders --set max-age=30d", "")
		tf.run("apply", commonTopic, 1, `"retention.ms" = "2592000000" -> "604800000"`, "set on the stream", "millrace stream retention")
		c.operate("stream retention orders-0", "max-age 30d")
		tf.run("apply", commonTopic.with(3, "retention.ms", "2592000000"), 0, topicUnchanged)

		// A file that leaves the limit to the operator is at rest too, and does not lift it.
		silent := commonTopic.with(3, "retention.ms", "")
		tf.run("apply", silent, 0, topicChanged)
		tf.run("apply", silent, 0, topicUnchanged)
		c.operate("stream retention orders-0", "max-age 30d")
		c.wantRecords("orders", 0, 0, 0)
	})
}
