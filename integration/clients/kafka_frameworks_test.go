package clients

// NestJS's requests and Faust's tables each need an assignor of their own.

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

func TestKafkaNestJS(t *testing.T)         { askNestJS(t, platformOnMillrace) }
func TestKafkaNestJS_onKafka(t *testing.T) { askNestJS(t, platformOnKafka) }

// askNestJS lets two clients of one group ask a service. Each names a partition of the topic of replies in its requests,
// so it gets its answers only while the group's leader leaves that partition to it.
//
// In the role ask, the program sends each line of its input, and prints "answer AMOUNT PRICE".
func askNestJS(t *testing.T, start platformStarter) {
	needKafkaApplications(t)
	nest := language{name: "kafka-nest", build: javascript.build, command: javascript.command}.install(t)
	p := start(t,
		platformUser{name: "prices", permissions: []string{"--read", `^quotes(-\d+)?$`, "--write", `^quotes\.reply(-\d+)?$`, "--groups", "^prices-server$"}},
		platformUser{name: "shop", permissions: []string{"--read", `^quotes\.reply(-\d+)?$`, "--write", `^(quotes(-\d+)?|amq\.group\.shop-client)$`}})
	p.createTopic("quotes", 2)
	p.createTopic("quotes.reply", 2)
	p.awaitHealthy()
	admin := p.dial()
	join := func(role, user, group string, want ...int) *process {
		started := nest.start(t, role, "ROLE="+role, "BROKERS="+p.brokers(), "LOGIN="+user, "PASSWORD="+countingPassword, "GROUP="+user)
		awaitShares(t, admin, group, want)
		return started
	}

	join("serve", "prices", "prices-server", 2)
	first := join("ask", "shop", "shop-client", 2)
	askForQuotes(0, first)
	second := join("ask", "shop", "shop-client", 1, 1)
	askForQuotes(1000, first, second)
	first.kill()
	awaitShares(t, admin, "shop-client", []int{2})
	askForQuotes(2000, second)
}

func awaitShares(t *testing.T, admin *kgo.Client, group string, want []int) {
	t.Helper()
	rig.Retry(t, countedWithin, func() error {
		_, shares, err := describeShares(t.Context(), admin, group)
		if err == nil && !slices.Equal(shares, want) {
			return fmt.Errorf("K5: the members of %s have %v partitions, want %v", group, shares, want)
		}
		return err
	})
}

// askForQuotes lets the clients ask at once, each for a round of amounts of its own. Each must get exactly its answers.
func askForQuotes(first int, clients ...*process) {
	wanted := make([]map[string]bool, len(clients))
	for n, client := range clients {
		wanted[n] = map[string]bool{}
		for i := range round {
			amount := first + n*round + i
			wanted[n][fmt.Sprint("answer ", amount, " ", 3*amount)] = true
			_, err := fmt.Fprintln(client.input, amount)
			harness.Must(client.t, err)
		}
	}
	for n, client := range clients {
		for len(wanted[n]) > 0 {
			line := client.next()
			if !wanted[n][line] {
				client.t.Fatalf("K2: a client printed %q, and lacks %d answers", line, len(wanted[n]))
			}
			delete(wanted[n], line)
		}
	}
}

func TestKafkaFaust(t *testing.T)         { rebuildFaustTable(t, platformOnMillrace) }
func TestKafkaFaust_onKafka(t *testing.T) { rebuildFaustTable(t, platformOnKafka) }

// rebuildFaustTable kills a worker that has committed all of its input, and starts one without local state.
// That one does not read the input again, so it counts on from the right number only if the changelog has told it.
//
// The program prints "count PARTITION COUNT" for each record.
func rebuildFaustTable(t *testing.T, start platformStarter) {
	const partitions = 3
	needKafkaApplications(t)
	faust := language{name: "kafka-faust", build: pipInstall, command: python}.install(t)
	p := start(t, platformUser{name: countingUser, permissions: []string{
		"--configure", `^stock-`,
		"--write", `^(stock-.*|amq\.group\.stock)$`,
		"--read", `^(orders(-\d+)?|stock-.*)$`,
	}})
	p.createTopic(countedTopic, partitions)
	p.awaitHealthy()
	client := p.dial(kgo.DefaultProduceTopic(countedTopic), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))

	var counts [partitions]int64
	for life := range 3 {
		begin := time.Now()
		stored := produceNumbers(t, client, life*partitions*round, partitions*round)
		worker := faust.start(t, "faust", "BROKERS="+p.brokers(), "LOGIN="+countingUser, "PASSWORD="+countingPassword,
			"GROUP=stock", "STATE="+t.TempDir(), fmt.Sprint("PARTITIONS=", partitions))
		for range stored {
			var partition, count int64
			line := worker.next()
			if _, err := fmt.Sscanf(line, "count %d %d", &partition, &count); err != nil || count != counts[partition]+1 {
				t.Fatalf("K3: worker %d printed %q after the counts %v", life+1, line, counts)
			}
			counts[partition] = count
		}
		rig.Retry(t, countedWithin, func() error {
			offsets, err := kafkaCommits(t.Context(), client, "stock")
			if err == nil && !slices.Equal(offsets, counts[:]) {
				return fmt.Errorf("K4: the worker has committed %v, want %v", offsets, counts)
			}
			return err
		})
		worker.kill()
		t.Logf("FIGURE %s: worker %d has counted to %v in %.0f s", t.Name(), life+1, counts, time.Since(begin).Seconds())
	}
}
