package clients

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// librarySets lists the libraries that share a cluster. A set is small enough for two cores.
// franz-go compresses with snappy, so it needs company that can read that without another package.
// kafka-go waits for a commit after each record, so on a busy machine it can't keep up with several producers.
var librarySets = []struct {
	name      string
	libraries []string
}{
	{"java-and-go", []string{"kafka-java", "kafka-spring", "kafka-franz", "kafka-sarama"}},
	{"kafka-go", []string{"kafka-go"}},
	{"javascript-and-rust", []string{"kafka-js", "kafka-confluent-js", "kafka-platformatic", "kafka-rust"}},
	{"python", []string{"kafka-librdkafka", "kafka-python", "kafka-aiokafka"}},
	{"old", []string{"kafka-java-3.6", "kafka-librdkafka-2.3", "kafka-python-2.0"}},
}

// quickC shortens the builds that compile the librdkafka in their package.
const quickC = "CFLAGS='-O0 -g0' CXXFLAGS='-O0 -g0' nice -n 19 "

// otherLibraries have a counting application too, but TestKafkaApplications does not run them.
var otherLibraries = []countingClient{
	{
		language: language{name: "kafka-go", build: goBuild, command: []string{"./program"}},
		stopsAt:  []string{phaseKilled, phaseRolling}, // a commit fails when the coordinator's node goes away
	},
	{
		language: language{name: "kafka-aiokafka", build: pipInstall, command: python},
		acksOne:  true,
	},
	{
		language: language{name: "kafka-rust", build: quickC + "cargo build --locked -j1 --target-dir target", command: []string{"target/debug/program"}},
	},
	{
		// The package would download its binary from GitHub, and a static build would download OpenSSL and more.
		language: language{
			name:    "kafka-confluent-js",
			build:   javascript.build + " && CKJS_LINKING=dynamic npm_config_build_from_source=true " + quickC + "npm rebuild",
			command: javascript.command,
		},
	},
	{
		language: language{name: "kafka-platformatic", build: javascript.build, command: javascript.command},
		acksOne:  true,
		// It retries a Fetch as a whole. If the partitions have moved to different nodes, it asks the one that is gone.
		stopsAt: []string{phaseKilled, phaseRolling},
	},
	{
		language: language{name: "kafka-platformatic-1", build: "cp 1/* . && " + javascript.build, command: javascript.command},
		folder:   "kafka-platformatic",
		acksOne:  true,
	},
	{
		// Its SASL login needs an API that Java 24 has removed.
		language: language{
			name: "kafka-java-3.6",
			build: `rm -rf env && micromamba create -q -y -p "$PWD/env" -c conda-forge openjdk=21 && ` +
				strings.NewReplacer("mvn", "mvn -Dkafka.version=3.6.1", "javac", "env/bin/javac").Replace(mavenBuild),
			command: slices.Concat([]string{"env/bin/java"}, countingClientNamed("kafka-java").command[1:]),
		},
		folder:              "kafka-java",
		idempotentByDefault: true,
	},
	{
		language: onOldPython("kafka-librdkafka-2.3", "2.3.txt"),
		folder:   "kafka-librdkafka",
	},
	{
		language: onOldPython("kafka-python-2.0", "2.0.txt"),
		folder:   "kafka-python",
		acksOne:  true,
	},
}

// onOldPython is for the old releases of libraries, which run on no Python after 3.11.
func onOldPython(name, requirements string) language {
	return language{
		name:    name,
		build:   `rm -rf env && micromamba create -q -y -p "$PWD/env" -c conda-forge python=3.11 pip && env/bin/python -m pip install --quiet -r ` + requirements,
		command: []string{"env/bin/python", "-u", "program.py"},
	}
}

func installLibrary(t *testing.T, name string) countingProgram {
	if name == "kafka-franz" {
		return installFranz(t)
	}
	all := slices.Concat(countingClients, otherLibraries)
	return all[slices.IndexFunc(all, func(c countingClient) bool { return c.name == name })].install(t)
}

// installFranz builds in the main module, so that the program has the franz-go of go.mod.
func installFranz(t *testing.T) countingProgram {
	franz := countingClient{language: language{name: "kafka-franz", command: []string{"./program"}}, idempotentByDefault: true}
	dir := t.TempDir()
	run(t, ".", "go", "build", "-o", filepath.Join(dir, "program"), "./kafka-franz")
	return countingProgram{countingClient: franz, dir: dir}
}
