package clients

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
)

// A language says how to build and run the program for one client.
type language struct {
	name    string   // in CLIENTS, and of the program's folder
	build   string   // a shell script
	command []string // runs in the folder of the build
	// lacks lists the features that the client does not have.
	lacks []string
	// batchOffsetsFromZero is a fault of the client: it ignores the chunk's offset
	// and numbers the messages of each sub-batch from 0.
	batchOffsetsFromZero bool
	// remarks replaces "yes" in the table where the client does only part of the work.
	remarks map[string]string
}

const (
	mavenBuild = "rm -rf lib && mvn -B -q dependency:copy-dependencies -DoutputDirectory=lib && javac -encoding UTF-8 -cp 'lib/*' Program.java"
	goBuild    = "go build -o program ."
	pipInstall = "rm -rf lib && python3 -m pip install --quiet --target lib -r requirements.txt"
)

var (
	java   = []string{"java", "-XX:TieredStopAtLevel=1", "-Dfile.encoding=UTF-8", "-cp", ".:lib/*", "Program"}
	python = []string{"env", "PYTHONPATH=lib", "python3", "-u", "program.py"}
)

var javascript = language{
	name:    "javascript",
	build:   "npm ci --ignore-scripts --no-audit --no-fund",
	command: []string{"node", "program.js"},
	remarks: map[string]string{"reconnection": "program reconnects", "sub-batches": "client miscounts offsets"},

	batchOffsetsFromZero: true,
}

var languages = []language{
	{
		name:    "java",
		build:   mavenBuild,
		command: java,
		remarks: map[string]string{"reconnection": "program skips a repeat"},
	},
	javascript,
	{
		name:    "python",
		build:   pipInstall,
		command: python,
		remarks: map[string]string{"reconnection": "program resends"},
	},
	{
		name:    "rust",
		build:   "nice cargo build --locked -j1 --target-dir target",
		command: []string{"target/debug/program"},
		lacks:   []string{"sub-batches"},
		remarks: map[string]string{"reconnection": "program reconnects"},
	},
}

// TestClients runs every feature with every chosen client and prints a table of the results.
func TestClients(t *testing.T) {
	var names []string
	results := map[[2]string]string{} // by language and feature
	for _, l := range languages {
		t.Run(l.name, func(t *testing.T) {
			skipUnlessChosen(t, l.name)
			names = append(names, l.name)
			p := l.install(t)
			for _, f := range features {
				t.Run(f.name, func(t *testing.T) {
					cell := [2]string{l.name, f.name}
					if slices.Contains(l.lacks, f.name) {
						results[cell] = "client lacks it"
						t.Skip("the client lacks this feature")
					}
					t.Cleanup(func() {
						results[cell] = cmp.Or(l.remarks[f.name], "yes")
						if t.Failed() {
							results[cell] = "FAILED"
						}
					})
					f.check(t, p)
				})
			}
		})
	}
	if len(names) > 0 {
		t.Log("what each client covered:\n" + table(names, results))
	}
}

func table(names []string, results map[[2]string]string) string {
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprint(w, "feature\t", strings.Join(names, "\t"))
	for _, f := range features {
		fmt.Fprint(w, "\n", f.name)
		for _, name := range names {
			fmt.Fprint(w, "\t", cmp.Or(results[[2]string{name, f.name}], "not run"))
		}
	}
	_ = w.Flush() // a strings.Builder never fails
	return text.String()
}

// skipUnlessChosen fails on an unknown name, so that a typo can't skip every test.
func skipUnlessChosen(t *testing.T, name string) {
	t.Helper()
	known := []string{"all", "tools", "kafka-applications", "kafka-tools", "kafka-data-tools", "faststream", "rstream-1.0", "amqpstorm", "spring", "spring-cloud"}
	for _, l := range slices.Concat(languages, amqpLibraries) {
		known = append(known, l.name)
	}
	chosen := strings.Fields(strings.ReplaceAll(os.Getenv("CLIENTS"), ",", " "))
	for _, c := range chosen {
		if !slices.Contains(known, c) {
			t.Fatalf("CLIENTS has the unknown name %q; choose from %s", c, strings.Join(known, ", "))
		}
	}
	if !slices.Contains(chosen, name) && !slices.Contains(chosen, "all") {
		t.Skipf("set CLIENTS=%s or CLIENTS=all to run this test", name)
	}
}
