//go:build cases

package kafka

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/millrace/millrace/integration/harness"
)

// sentryPackage has the definitions of all topics of Sentry, a large application that is open to read.
const sentryPackage = "sentry-kafka-schemas==3.0.4"

// sentryTopics installs the package, and returns each topic's configs as name=value.
func sentryTopics(t *testing.T) map[string][]string {
	dir := t.TempDir()
	if out, err := exec.Command("python3", "-m", "pip", "install", "--quiet", "--no-deps", "--target", dir, sentryPackage).CombinedOutput(); err != nil {
		t.Fatalf("install %s: %v\n%s", sentryPackage, err, out)
	}
	files, err := filepath.Glob(filepath.Join(dir, "sentry_kafka_schemas", "topics", "*.yaml"))
	harness.Must(t, err)
	topics := map[string][]string{}
	for _, file := range files {
		text, err := os.ReadFile(file)
		harness.Must(t, err)
		var definition struct {
			Configs map[string]string `yaml:"topic_creation_config"`
		}
		harness.Must(t, yaml.Unmarshal(text, &definition))
		var configs []string
		for _, name := range slices.Sorted(maps.Keys(definition.Configs)) {
			configs = append(configs, name+"="+definition.Configs[name])
		}
		topics[strings.TrimSuffix(filepath.Base(file), ".yaml")] = configs
	}
	return topics
}

// Each topic that is created shows its configs as they were given, and serves a record with the right kind of timestamp.
func TestConfigs_ofSentrysTopics(t *testing.T) {
	if os.Getenv("KAFKA_SENTRY") == "" {
		t.Skip("it needs pip and KAFKA_SENTRY=1")
	}
	topics := sentryTopics(t)
	c := dial(t, harness.StartCluster(t, 1, harness.WithKafka, asGuest).Nodes[0]) // a development node has other defaults
	for _, topic := range slices.Sorted(maps.Keys(topics)) {
		configs := topics[topic]
		c.want(0, createTopic(topic, 1, configs...))
		same(t, "the configs of "+topic, c.declared(topic), strings.Join(configs, " "))
		c.await(0, produce(topic, encodedBatch(t, "lz4", sampleRecord(1))))
		r := c.shownTimes(topic)[0]
		same(t, fmt.Sprint(topic, " shows the time of storing"), r.Attrs.TimestampType() == 1, slices.Contains(configs, appendTime))
	}
	t.Logf("FIGURE all %d topics of %s are created with default settings", len(topics), sentryPackage)
}
