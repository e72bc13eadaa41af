package speed

import (
	"context"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

var cleaningRounds = flag.Int("cleaning-rounds", 0, "let TestCleaning measure so many rounds of each input")

// A tableLoad is the updates of one topic.
type tableLoad struct {
	name       string
	records    int
	key        func(random *rand.Rand, i int) int
	value      func(random *rand.Rand, dst []byte) []byte
	codec      kgo.CompressionCodec
	batchBytes int32
}

func jsonOf(fields int) func(*rand.Rand, []byte) []byte {
	return func(random *rand.Rand, dst []byte) []byte {
		for i := range fields {
			dst = fmt.Appendf(dst, `{"line":%d,"sku":"A-%05d","state":"open","cents":%d},`, i, random.IntN(50_000), random.IntN(1e6))
		}
		return dst
	}
}

func counter(random *rand.Rand, dst []byte) []byte {
	return strconv.AppendInt(dst, random.Int64N(1e8), 10)
}

func evenly(keys int) func(*rand.Rand, int) int {
	return func(random *rand.Rand, _ int) int { return random.IntN(keys) }
}

// skewed picks low keys far more often.
func skewed(keys int) func(*rand.Rand, int) int {
	return func(random *rand.Rand, _ int) int { return random.IntN(1 + random.IntN(1+random.IntN(keys))) }
}

var tableLoads = []tableLoad{
	{"customers", 900_000, evenly(300_000), jsonOf(4), kgo.Lz4Compression(), 16 << 10},
	{"counters", 3_000_000, skewed(200_000), counter, kgo.NoCompression(), 16 << 10},
	{"documents", 100_000, evenly(20_000), jsonOf(40), kgo.ZstdCompression(), 512 << 10},
}

// cleaningBroker is Millrace or Kafka, with one partition for each topic.
type cleaningBroker struct {
	t       *testing.T
	addr    string
	pid     int
	topics  int
	files   func(topic string) string
	isClean func(topic string, records, keys int) bool
}

func startCleaningNode(t *testing.T) *cleaningBroker {
	n := harness.Start(t, harness.WithKafka, "--retention-interval=100ms", "--undelete-window=0")
	return &cleaningBroker{
		t: t, addr: n.Kafka, pid: n.PID(),
		files: func(topic string) string {
			return filepath.Join(n.DataDir, "streams", "*"+rig.GetJSON[admin.Stream](t, n, "/api/v1/streams/%2F/"+topic+"-0").Incarnation, "*")
		},
		isClean: func(topic string, _, keys int) bool {
			return rig.GetJSON[admin.Stream](t, n, "/api/v1/streams/%2F/"+topic+"-0").Messages <= uint64(keys)
		},
	}
}

func startCleaningKafka(t *testing.T) *cleaningBroker {
	n := harness.PrepareKafka(t, harness.Kafka4, 1, "log.cleaner.backoff.ms=100\nlog.segment.delete.delay.ms=0\n")[0]
	command := n.Command("-Xmx1g", "-Xms1g")
	command.Stderr = io.Discard
	kill, err := Start(command)
	harness.Must(t, err)
	t.Cleanup(kill)
	return &cleaningBroker{
		t: t, addr: n.Addr, pid: command.Process.Pid,
		files: func(topic string) string { return filepath.Join(n.DataDir, topic+"-0", "*") },
		isClean: func(topic string, records, _ int) bool {
			checkpoint, _ := os.ReadFile(filepath.Join(n.DataDir, "cleaner-offset-checkpoint"))
			return strings.Contains(string(checkpoint), fmt.Sprintf("%s 0 %d\n", topic, records))
		},
	}
}

func (b *cleaningBroker) client(options ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(options, kgo.SeedBrokers(b.addr))...)
	harness.Must(b.t, err)
	b.t.Cleanup(c.Close)
	return c
}

func (b *cleaningBroker) create(c *kgo.Client) (topic string) {
	b.topics++
	topic = fmt.Sprint("table", b.topics)
	rig.Retry(b.t, time.Minute, func() error { return rig.CreateTopic(b.t, c, topic) })
	return topic
}

func (b *cleaningBroker) configure(c *kgo.Client, topic string, configs ...string) {
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}
	for _, config := range configs {
		name, value, _ := strings.Cut(config, "=")
		resource.Configs = append(resource.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value})
	}
	a, err := (&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}}).RequestWith(b.t.Context(), c)
	harness.Must(b.t, err)
	harness.Must(b.t, kerr.ErrorForCode(a.Resources[0].ErrorCode))
}

// cleaned is the cost of one round.
type cleaned struct{ cpuSeconds, seconds, diskBytes, memoryBytes float64 }

// clean fills a topic, and then makes it compact, so that the broker does nothing but clean. during may be nil.
func (b *cleaningBroker) clean(load *tableLoad, during func() (stop func())) (cost cleaned) {
	t := b.t
	c := b.client(kgo.ProducerBatchCompression(load.codec), kgo.ProducerBatchMaxBytes(load.batchBytes), kgo.MaxBufferedRecords(100_000))
	topic := b.create(c)
	random := rand.New(rand.NewPCG(1, 2))
	seen := make([]bool, load.records)
	keys := 1 // the last record's
	for i := range load.records {
		key := load.key(random, i)
		if !seen[key] {
			seen[key] = true
			keys++
		}
		record := &kgo.Record{Topic: topic, Key: fmt.Appendf(nil, "%s-%09d", load.name, key), Value: load.value(random, nil)}
		c.Produce(context.Background(), record, func(_ *kgo.Record, err error) {
			if err != nil {
				t.Error(err)
			}
		})
	}
	harness.Must(t, c.Flush(t.Context()))
	// Kafka ends a segment only for a later record.
	b.configure(c, topic, "segment.ms=1000")
	time.Sleep(2 * time.Second)
	harness.Must(t, c.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Key: []byte("last"), Value: []byte("1")}).FirstErr())
	syscall.Sync()
	time.Sleep(time.Second)

	pause := 20 * time.Millisecond
	if during != nil {
		defer during()()
		pause = 250 * time.Millisecond // these requests would delay confirms too
	}
	memory := b.memory()
	cpu := b.cpu()
	began := time.Now()
	b.configure(c, topic, "cleanup.policy=compact")
	for !b.isClean(topic, load.records, keys) {
		if time.Since(began) > time.Minute {
			t.Fatalf("%s of %s is not cleaned", topic, b.addr)
		}
		time.Sleep(pause)
		cost.memoryBytes = max(cost.memoryBytes, b.memory()-memory)
	}
	cost.seconds = time.Since(began).Seconds()
	cost.cpuSeconds = b.cpu() - cpu
	time.Sleep(time.Second) // the replaced files go
	cost.diskBytes = b.disk(topic)
	return cost
}

func (b *cleaningBroker) cpu() float64 {
	used, err := CPUTime(b.pid)
	harness.Must(b.t, err)
	return used.Seconds()
}

var anonymousKiB = regexp.MustCompile(`RssAnon:\s*(\d+)`)

func (b *cleaningBroker) memory() float64 {
	kib, _ := strconv.ParseFloat(string(anonymousKiB.FindSubmatch(rig.ReadFile(b.t, fmt.Sprintf("/proc/%d/status", b.pid)))[1]), 64)
	return kib * 1024
}

// disk leaves out Kafka's replaced files, and the unused parts of its indexes.
func (b *cleaningBroker) disk(topic string) (bytes float64) {
	paths, _ := filepath.Glob(b.files(topic))
	for _, path := range paths {
		var s syscall.Stat_t
		if syscall.Stat(path, &s) == nil && !strings.HasSuffix(path, ".deleted") {
			bytes += float64(min(s.Size, s.Blocks*512))
		}
	}
	return bytes
}

// confirms sends a record to another topic each millisecond, until it is asked for the 99th percentile of their confirms.
func (b *cleaningBroker) confirms() (p99Millis func() float64) {
	c := b.client(kgo.ProducerLinger(0))
	topic := b.create(c)
	send := func() error {
		return c.ProduceSync(b.t.Context(), &kgo.Record{Topic: topic, Value: make([]byte, 100)}).FirstErr()
	}
	harness.Must(b.t, send())
	ctx, stop := context.WithCancel(b.t.Context())
	result := make(chan float64)
	go func() {
		var millis []float64
		for ctx.Err() == nil {
			began := time.Now()
			if err := send(); err != nil {
				b.t.Error(err)
			}
			millis = append(millis, time.Since(began).Seconds()*1000)
			time.Sleep(time.Millisecond)
		}
		result <- Quantile(millis, 0.99)
	}()
	return func() float64 {
		stop()
		return <-result
	}
}

// TestCleaning prints what the cleaner costs. A miss does not fail the test.
func TestCleaning(t *testing.T) {
	if *cleaningRounds == 0 {
		t.Skip("make bench OF=cleaning runs this test")
	}
	t.Run("Kafka", cleaningBesideKafka)
	t.Run("keys", cleaningManyKeys)
}

func cleaningBesideKafka(t *testing.T) {
	ours := startCleaningNode(t)
	theirs := startCleaningKafka(t)
	for i := range tableLoads {
		theirs.clean(&tableLoads[i], nil) // so that Java has compiled its cleaner
	}
	var cpu, disk []float64
	for i := range tableLoads {
		var ourCPU, theirCPU []float64
		var a, b cleaned
		for range *cleaningRounds {
			a = ours.clean(&tableLoads[i], nil)
			b = theirs.clean(&tableLoads[i], nil)
			ourCPU = append(ourCPU, a.cpuSeconds)
			theirCPU = append(theirCPU, b.cpuSeconds)
		}
		t.Logf("FIGURE %s: %.2f s of CPU and %.1f MB, in %.2f s; Kafka takes %.2f s of CPU and %.1f MB, in %.2f s",
			tableLoads[i].name, Median(ourCPU), a.diskBytes/1e6, a.seconds, Median(theirCPU), b.diskBytes/1e6, b.seconds)
		cpu = append(cpu, Median(ourCPU)/Median(theirCPU))
		disk = append(disk, a.diskBytes/b.diskBytes)
	}
	printRatio(t, "the cleaner's CPU time, to Kafka's", cpu, "≤", 0.5, "")
	printRatio(t, "the cleaned topic's size, to Kafka's", disk, "≤", 1.15, "")
}

// cleaningManyKeys writes each key once, and a fifth of them again. Each round has a new node, whose heap has no free space.
func cleaningManyKeys(t *testing.T) {
	var growth, memory, slowdown []float64
	for range *cleaningRounds {
		t.Run("round", func(t *testing.T) {
			load := func(keys int) *tableLoad {
				key := func(random *rand.Rand, i int) int {
					if i < keys {
						return i
					}
					return random.IntN(keys)
				}
				return &tableLoad{"keys", keys + keys/5, key, jsonOf(1), kgo.Lz4Compression(), 64 << 10}
			}
			b := startCleaningNode(t)
			few := b.clean(load(1e6), nil)
			many := b.clean(load(1e7), nil)
			var quiet, busy float64
			b.clean(load(1e7), func() func() {
				p99 := b.confirms()
				time.Sleep(5 * time.Second)
				quiet = p99()
				p99 = b.confirms()
				return func() { busy = p99() }
			})
			t.Logf("FIGURE a million keys take %.2f s, and ten million %.2f s and %.0f MiB; the p99 of other confirms goes from %.2f to %.2f ms",
				few.seconds, many.seconds, many.memoryBytes/(1<<20), quiet, busy)
			growth = append(growth, many.seconds/few.seconds)
			memory = append(memory, many.memoryBytes/(1<<20))
			slowdown = append(slowdown, busy/quiet)
		})
	}
	printRatio(t, "a round of ten million keys, to one of a million", growth, "≤", 15, "")
	printRatio(t, "MiB for ten million keys", memory, "≤", 200, "")
	printRatio(t, "the p99 of another topic's confirms during a round, to that without", slowdown, "≤", 2, "")
}
