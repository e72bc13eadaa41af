package pipeline

import (
	"context"
	"encoding/json"
	"io"
	"log"
	"os"
	"strings"
	"time"

	"github.com/millrace/millrace/integration/history"
	"github.com/millrace/millrace/internal/wait"
)

const (
	orders   = "orders"
	invoices = "invoices"
	// billing is the name of the workers' group.
	billing = "billing"

	// A publisher pauses for a multiple of its last wait for a confirm, within bounds. A worker waits
	// for confirms too, so it keeps up also on a busy machine.
	pauseFactor = 5
	pauseMin    = 100 * time.Millisecond
	pauseMax    = 500 * time.Millisecond
	// reconnectAfter is the pause of a reconnect loop, and heartbeat lets it notice a dead connection.
	reconnectAfter = 500 * time.Millisecond
	heartbeat      = 5 * time.Second
	// paddingBytes make the streams fill their segments within seconds.
	paddingBytes = 1000
)

var (
	// Streams are the pipeline's streams.
	Streams    = []string{invoices, "orders-0", "orders-1", "orders-2"}
	partitions = Streams[1:]
	regions    = []string{"eu", "us"}
)

// A trait says what a program is. Tests select programs by their traits.
type trait int

const (
	publisher trait = 1 << iota
	worker
	sink
	otherConsumer // consumes with another client than ours
	fromNext      // first subscribes at `next`
	late          // first subscribes when there are invoices already
	away          // is often stopped

	consumer = worker | sink
	everyone = publisher | consumer
)

type program struct {
	name   string
	traits trait
	region string // that a sink filters for
	run    func(context.Context, *app) error
}

// is reports whether the program has any of the traits.
func (p program) is(traits trait) bool { return p.traits&traits != 0 }

var programs = []program{
	{name: "our-publisher", traits: publisher, run: ourPublisher},
	{name: "official-publisher", traits: publisher, run: reconnecting(officialPublisher)},
	{name: "amqp-publisher", traits: publisher, run: reconnecting(amqpPublisher)},
	{name: "our-worker-1", traits: worker, run: sendingWorker},
	{name: "our-worker-2", traits: worker, run: flushingWorker},
	{name: "official-worker", traits: worker | otherConsumer, run: reconnecting(officialWorker)},
	{name: "file-sink", traits: sink | otherConsumer, run: reconnecting(fileSink)},
	{name: "filter-sink", traits: sink | otherConsumer, region: "eu", run: reconnecting(amqpSink)},
	{name: "next-sink", traits: sink | fromNext, run: ourSink},
	{name: "late-sink", traits: sink | fromNext | late, run: ourSink},
	{name: "group-sink", traits: sink | fromNext | otherConsumer, run: reconnecting(groupSink)},
	{name: "away-sink", traits: sink | fromNext | away | otherConsumer, run: reconnecting(amqpSink)},
}

// settingsVariable makes the test binary run a program instead of its tests.
const settingsVariable = "PIPELINE_PROGRAM"

// settings are all that a program's process is told.
type settings struct {
	Program      int    // its index in programs
	Stream, AMQP string // host:port
	Dir          string // outlasts the process
}

// app is a program in its process. It prints its steps, and shuts down when its input ends.
type app struct {
	program
	settings
}

func init() {
	text := os.Getenv(settingsVariable)
	if text == "" {
		return
	}
	s := decode[settings]([]byte(text))
	a := &app{programs[s.Program], s}
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		stop()
		time.Sleep(shutdownTimeout)
		log.Fatal("the shutdown takes too long")
	}()
	if err := a.run(ctx, a); err != nil {
		log.Fatal(err)
	}
	os.Exit(0)
}

// shutdownTimeout ends a program whose library hangs.
const shutdownTimeout = 15 * time.Second

// reconnecting is the usual loop around a library that does not reconnect.
func reconnecting(session func(context.Context, *app) error) func(context.Context, *app) error {
	return func(ctx context.Context, a *app) error {
		for more := true; more; more = wait.Sleep(ctx, reconnectAfter) {
			log.Println("the session has ended:", session(ctx, a))
		}
		return nil
	}
}

// document is the body of an order or an invoice.
type document struct {
	history.Order
	Partition string // only in an invoice: where its order was
	Padding   string
}

// publishOrders numbers new orders, and passes them to a function that waits for the confirm.
func (a *app) publishOrders(ctx context.Context, publish func(n int, body []byte) error) error {
	pause := pauseMin
	for n := 0; wait.Sleep(ctx, pause); n++ {
		began := time.Now()
		order := history.Order{Publisher: a.name, Created: began.UnixNano(), Region: regions[n%len(regions)]}
		if err := publish(n, encode(document{Order: order, Padding: strings.Repeat(".", paddingBytes)})); err != nil {
			return err
		}
		a.report(history.Step{Kind: history.Confirmed, Order: order})
		pause = min(max(pauseFactor*time.Since(began), pauseMin), pauseMax)
	}
	return nil
}

func invoiceFor(order []byte, partition string) []byte {
	d := decode[document](order)
	d.Partition = partition
	return encode(d)
}

// process is a sink's work. A filter passes whole chunks, so it checks each invoice too.
func (a *app) process(invoice []byte) {
	if d := decode[document](invoice); a.region == "" || a.region == d.Region {
		a.report(history.Step{Kind: history.Received, Order: d.Order, Stream: d.Partition})
	}
}

// report does not buffer, so a kill loses no step that the program has finished.
func (a *app) report(step history.Step) {
	step.Program = a.name
	if _, err := os.Stdout.Write(append(encode(step), '\n')); err != nil {
		log.Fatal(err)
	}
}

func encode(value any) []byte {
	text, err := json.Marshal(value)
	if err != nil {
		panic(err)
	}
	return text
}

// decode reads what encode has written.
func decode[T any](text []byte) (value T) {
	if err := json.Unmarshal(text, &value); err != nil {
		log.Panicf("%q: %v", text, err)
	}
	return value
}
