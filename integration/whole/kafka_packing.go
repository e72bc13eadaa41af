package whole

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/wire"
)

// The files kafka_packing*.go check K17. In a run that packs, most topics begin with compression.type=producer. A tool keeps
// changing that config of kafkaTopic, and each burst changes a policy that overrides it for one partition. So the logs mix
// packed and plain entries, and all other rules are checked on those.

const packingConfig = catalog.KeyCompression + "=producer"

// packingTrials are the trials of calls that a policy lets pack. The others count bytes, or store no records.
var packingTrials = []string{
	"fields", "codecs", "stored", "foreign", "acks", "malformed", "resent", "epochs", "producers", "predecessor", "wrap", "uncovered",
	"polls", "search", "again", "mirror", "large", "evicted",
}

// topicConfigs returns the configs with which a topic is created. It packs by default.
func (k *kafkaApp) topicConfigs(others ...string) []string {
	if k.packs {
		return others
	}
	return append(others, catalog.KeyCompression+"=uncompressed")
}

// switchPacking turns the config of kafkaTopic on and off in turn, in each way that a tool can.
func (k *kafkaApp) switchPacking() {
	off := []string{catalog.KeyCompression, catalog.KeyCompression + "=uncompressed"}
	on := []string{packingConfig, packingConfig, catalog.KeyCompression + "=lz4"}
	for turn := 0; !k.finishing.Load(); time.Sleep(rand.N(4 * k.idlePace())) {
		edits := [][]string{off, on}[turn%2]
		c := k.dialAnyNode()
		if k.logInAsTool(c) && k.editPacking(c, edits[rand.IntN(len(edits))]) {
			turn++
		}
		_ = c.Close() // a request that is in flight may take effect or not
	}
}

func (k *kafkaApp) editPacking(c *kafkaConn, edit string) (done bool) {
	switch outcome, answered := k.editConfigs(c, kafkaTopic, false, edit); {
	case !answered, errors.Is(outcome, kerr.RequestTimedOut), errors.Is(outcome, kerr.UnknownTopicOrPartition):
		return false
	case errors.Is(outcome, kerr.PolicyViolation): // the policy would override it
		return false
	case outcome != nil:
		k.fail("K17: the edit %s gives %v", edit, outcome)
		return false
	}
	k.events.add("packing switched by a config", 1)
	return true
}

// switchPackingPolicy does not wait for the answer, so the change takes effect while batches are in flight.
func (w *world) switchPackingPolicy() {
	via := w.servingNode()
	if via == nil {
		return
	}
	path, body := "/delete", `{"vhost":"/","name":"packing"}`
	if value := []string{"uncompressed", "", "producer", ""}[w.kafka.policyChanges%4]; value != "" {
		path = "/set"
		body = fmt.Sprintf(`{"vhost":"/","name":"packing","pattern":"^%s$","definition":{%q:%q}}`, partitionName(kafkaTopic, 0), catalog.KeyCompression, value)
	}
	w.kafka.policyChanges++
	c := w.request(via, http.MethodPost, admin.PoliciesPath+path, body)
	go func() {
		if <-c.done; accepted(c.status) {
			w.events.add("packing switched by a policy", 1)
		}
	}()
}

// replayStreams seeks to earlier records through one node's stream port, during all faults.
func (k *kafkaApp) replayStreams(machine int) {
	for ; !k.finishing.Load(); time.Sleep(rand.N(8 * probeEvery)) {
		if end := k.ledger.anyEnd(); end.offset > 0 {
			k.replayStream(machine, end.partition.at(rand.Int64N(end.offset)))
		}
	}
}

// replayStream reads a few chunks, and accepts any error.
func (k *kafkaApp) replayStream(machine int, from partitionOffset) {
	ctx, cancel := context.WithTimeout(context.Background(), roverTimeout)
	defer cancel()
	c, err := client.Dial(ctx, client.Config{Addr: address(machine, streamPort), Dial: sockets{k.network, kafkaMachine, context.Background()}.DialContext})
	if err != nil {
		return
	}
	defer c.Abort()
	next := from
	chunks := 0
	subscription := client.ConsumerConfig{Stream: partitionName(kafkaTopic, int(from.partition.number)), Offset: wire.FromOffset(uint64(from.offset))}
	_ = receive(ctx, c, subscription, func(d *client.Delivery) bool {
		for r := range d.Records() {
			if int64(r.Offset) >= from.offset {
				k.checkMessage(r, next)
				next.offset++
			}
		}
		chunks++
		return chunks < 8
	})
}

func (k *kafkaApp) checkMessage(r client.Record, at partitionOffset) {
	body, _ := client.UnwrapData(r.Message)
	number := numberIn(body)
	if int64(r.Offset) != at.offset || !slices.Equal(body, numberedValue(number)) {
		k.fail("K17: a stream reader expects %v, and gets %.24q at offset %d", at, body, r.Offset)
	}
	k.report(k.ledger.see(number, at))
	if k.forms.isPacked(at) {
		k.events.add("packed records on the stream port", 1)
	}
}
