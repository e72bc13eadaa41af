package peers

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/exec"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cmd/millrace/cli/bench"
	"github.com/millrace/millrace/wire"
)

const (
	tailReaderCount = 1000
	tailRate        = 50 // messages a second; twice as many overload RabbitMQ on two cores
)

// tailReaders measures confirms first without readers and then with them. The readers live in a
// child process. In this one, the publisher's goroutine would queue behind theirs.
func tailReaders(r *round) {
	runner := r.newRunner(1, nil)
	alone := r.complete(runner.Produce(r.ctx, paced(single, tailRate, r.span/2)))

	cmd := exec.CommandContext(r.ctx, os.Args[0], "-role", "read", "-time", r.span.String(), r.addrs[0], runner.Streams[0])
	out, err := cmd.StdoutPipe()
	check(r.t, err)
	startProcess(r.t, cmd)
	_, err = fmt.Fscanf(out, "subscribed\n")
	check(r.t, err)

	r.measure(func() (bench.Result, error) { return runner.Produce(r.ctx, paced(single, tailRate, r.span)) })
	var delivery float64
	_, err = fmt.Fscan(out, &delivery)
	check(r.t, err)
	r.measurements[readersP50] = delivery
	r.measurements[slowdown] = r.measurements[confirmP50] / alone.Confirm.P50
}

// readTail is the child process. Each reader has its own connection. When all have every message,
// it prints their median latency.
func readTail(addr, stream string) error {
	ctx := context.Background() // the parent kills this process if it takes too long
	arrivals := newArrivals(tailReaderCount * int(paced(single, tailRate, *span).Messages))
	deliver := func(d *client.Delivery) {
		for record, err := range d.Records() {
			if err != nil {
				log.Fatal(err)
			}
			arrivals.add(dueTime(record.Message))
		}
	}
	for range tailReaderCount {
		conn, err := client.Dial(ctx, clientConfig(addr))
		if err != nil {
			return err
		}
		if _, err := conn.Subscribe(ctx, client.ConsumerConfig{Stream: stream, Offset: wire.OffsetSpec{Type: wire.OffsetNext}, Deliver: deliver}); err != nil {
			return err
		}
	}
	fmt.Println("subscribed")
	latency, err := arrivals.await(ctx)
	fmt.Println(latency.P50)
	return err
}
