//go:build cases

package kafka

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/kafkadiff"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/integration/speed"
)

// These tests run the random programs of package kafkadiff.

const (
	recordings = "testdata/answers"
	// The seeds from 1 to recordedSeeds have a recording of Kafka's answers.
	recordedSeeds = 12
	// programsAtOnce run on one broker, which mostly waits for syncs.
	programsAtOnce = 4
)

// comparedNode has the defaults of a server, but the programs' wrong passwords don't lock guest out, and no session ends.
var comparedNode = []string{harness.WithKafka, "MILLRACE_STREAM__FAILED_LOGINS_PER_MINUTE=10000", "--kafka-session-timeout=10m"}

// comparedKafka keeps Kafka's defaults, apart from those that would make answers depend on time.
// The cleaner has a timer of its own, and would expire the programs' old records in a compact,delete topic.
var comparedKafka = harness.KafkaLogins() + `auto.create.topics.enable=false
group.initial.rebalance.delay.ms=0
group.consumer.assignment.interval.ms=0
group.consumer.session.timeout.ms=600000
group.consumer.max.session.timeout.ms=600000
log.cleaner.backoff.ms=86400000
log.initial.task.delay.ms=86400000
offsets.topic.num.partitions=1
`

func TestDifferential_againstRecordedAnswers(t *testing.T) {
	t.Parallel()
	n := startCompared(t)
	result := compare(t, n, 1, recordedSeeds, recorded)
	reportFaults(t, result)
	wantAllCalls(t, n, result)
}

// KAFKA_PROGRAMS is a range of seeds, such as 1..300. With RECORD=1, it renews the recordings in that range.
func TestDifferential_againstKafka(t *testing.T) {
	var first, last uint64
	if _, err := fmt.Sscanf(os.Getenv("KAFKA_PROGRAMS"), "%d..%d", &first, &last); err != nil {
		t.Skip("it needs Java, Maven and KAFKA_PROGRAMS=1..300")
	}
	addrs := map[string]string{harness.Kafka4: startKafka(t, harness.Kafka4, comparedKafka), harness.Kafka3: startKafka(t, harness.Kafka3, comparedKafka)}
	onKafka := func(p kafkadiff.Program) ([]kafkadiff.Answer, error) {
		version := harness.Kafka4
		if p.NeedsKafka3 {
			version = harness.Kafka3
		}
		answers, err := kafkadiff.Run(p, addrs[version])
		if err == nil && os.Getenv("RECORD") == "1" && p.Seed <= recordedSeeds {
			err = kafkadiff.Record(recordings, p, version, answers)
		}
		if err != nil {
			return nil, fmt.Errorf("on Kafka %s: %w", version, err)
		}
		return answers, nil
	}
	n := startCompared(t)
	result := compare(t, n, first, last, onKafka)
	reportFaults(t, result)
	t.Logf("FIGURE %d programs with %d steps: %d fields compared, %d skipped, %d faults", last-first+1, result.Steps, result.Compared, result.Skipped, len(result.Faults))
	for _, title := range kafkadiff.Titles() {
		t.Logf("%6d accepted: %s", result.Accepted[title], title)
	}
	if last-first+1 < 300 {
		return
	}
	wantAllCalls(t, n, result)
	for _, title := range kafkadiff.Titles() {
		if result.Accepted[title] == 0 {
			t.Errorf("no program meets the accepted difference %q any more", title)
		}
	}
}

func startCompared(t *testing.T) *harness.Node {
	n := harness.StartCluster(t, 1, comparedNode...).Nodes[0]
	run(t, n, "user tags guest administrator kafka-alter")
	return n
}

func recorded(p kafkadiff.Program) ([]kafkadiff.Answer, error) {
	return kafkadiff.Recorded(recordings, p)
}

func startKafka(t *testing.T, version, settings string) (addr string) {
	node := harness.PrepareKafka(t, version, 1, settings)[0]
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	harness.Must(t, err)
	defer log.Close()
	command := node.Command("-Xmx1g", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1")
	command.Stderr = log
	kill, err := speed.Start(command)
	harness.Must(t, err)
	t.Cleanup(kill)
	rig.Retry(t, 4*hangs, func() error {
		if speed.Ended(command.Process.Pid) {
			text, _ := os.ReadFile(log.Name()) // without it, the test fails all the same
			t.Fatalf("Kafka %s has ended:\n%s", version, text)
		}
		_, err := kafkadiff.Run(kafkadiff.Program{}, node.Addr)
		return err
	})
	return node.Addr
}

func compare(t *testing.T, n *harness.Node, first, last uint64, onKafka func(kafkadiff.Program) ([]kafkadiff.Answer, error)) *kafkadiff.Result {
	var (
		result kafkadiff.Result
		mu     sync.Mutex
	)
	programs, ctx := errgroup.WithContext(t.Context())
	programs.SetLimit(programsAtOnce)
	for seed := first; seed <= last && ctx.Err() == nil; seed++ {
		programs.Go(func() error {
			p := kafkadiff.Generate(seed)
			want, err := onKafka(p)
			if err != nil {
				return err
			}
			got, err := kafkadiff.Run(p, n.Kafka)
			if err != nil {
				return fmt.Errorf("on Millrace: %w", err)
			}
			mu.Lock()
			defer mu.Unlock()
			result.Compare(p, want, got)
			return nil
		})
	}
	harness.Must(t, programs.Wait())
	return &result
}

func reportFaults(t *testing.T, result *kafkadiff.Result) {
	const shownMax = 20
	for _, fault := range result.Faults[:min(len(result.Faults), shownMax)] {
		t.Errorf("%v", fault)
	}
	if result.Skipped > result.Compared/8 {
		t.Errorf("%d fields are skipped beside %d compared ones: a row that diverges may be too wide", result.Skipped, result.Compared)
	}
}

// wantAllCalls fails unless the programs have compared exactly the versions and calls that the node announces.
func wantAllCalls(t *testing.T, n *harness.Node, result *kafkadiff.Result) {
	announced := map[string]bool{}
	for _, call := range dial(t, n).ask(&kmsg.ApiVersionsRequest{}).(*kmsg.ApiVersionsResponse).ApiKeys {
		for _, name := range kafkadiff.NamesOf(call.ApiKey, call.MinVersion, call.MaxVersion) {
			announced[name] = true
		}
	}
	for name := range result.Calls {
		if !announced[name] {
			t.Errorf("the node no longer announces %s", name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(announced)) {
		if result.Calls[name] == 0 {
			t.Errorf("no program compares %s: see integration/kafkadiff/calls.go", name)
		}
	}
}
