package peers

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/exec"
	"sync"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cmd/millrace/cli/bench"
	"github.com/millrace/millrace/integration/speed"
	"github.com/millrace/millrace/wire"
)

// storeFlat stores offsets as fast as the broker takes them. A query after every 50 proves that they have arrived.
func storeFlat(r *round) {
	l := bench.TrackingLoad{References: 20, Connections: 20, QueryEvery: 50, Fill: 1, Publish: lasting(single, r.span)}
	l.Publish.Producers = 0
	runner := r.newRunner(1, nil)
	runner.Server = &bench.Process{} // watches nothing
	r.measure(func() (bench.Result, error) {
		result, err := runner.Tracking(r.ctx, l)
		return bench.Result{Messages: result.Stores, PerSecond: result.StoresPerSecond, Refused: result.Forgotten}, err
	})
}

const (
	storerConnections = 10
	storersPerConn    = 50
	storersRate       = 200 // messages a second
)

// These say how the consumers of besideStorers store their offsets.
const (
	storeNever   = "never"
	storeSingly  = "singly"  // with a system call for each offset
	storeBatched = "batched" // the same frames, with one system call for all consumers of a connection
)

var (
	withoutStoresP99 = metric{"confirm p99 without stores", " ms"}
	storesSlowdown   = metric{"confirm p99 against that", " ×"}
	batchedSlowdown  = metric{"the same if the client batches its writes", " ×"}
	consumersCores   = metric{"cores that the consumers use", ""}
)

// besideStorers measures confirms while 500 consumers store every offset. For Millrace, two more passes tell the
// broker's cost of a store from the client's.
func besideStorers(r *round) {
	r.withStorers(storeSingly, func(publish work, pid int) {
		before, begin := cpuTimes([]int{pid})[pid], time.Now()
		r.measure(publish)
		after, err := speed.CPUTime(pid)
		check(r.t, err)
		r.measurements[consumersCores] = (after - before).Seconds() / time.Since(begin).Seconds()
	})
	if r.subject.isOtherBroker() {
		return
	}
	p99 := map[string]float64{}
	for _, how := range []string{storeNever, storeBatched} {
		r.withStorers(how, func(publish work, _ int) { p99[how] = r.complete(publish()).Confirm.P99 })
	}
	r.measurements[withoutStoresP99] = p99[storeNever]
	r.measurements[storesSlowdown] = r.measurements[confirmP99] / p99[storeNever]
	r.measurements[batchedSlowdown] = p99[storeBatched] / p99[storeNever]
}

// withStorers runs the consumers in a child process, because in this one the publisher's goroutine would queue behind theirs.
func (r *round) withStorers(how string, measure func(publish work, pid int)) {
	runner := r.newRunner(1, nil)
	warmUp, measured := paced(single, storersRate, r.span/warmUpShare), paced(single, storersRate, r.span)
	cmd := exec.CommandContext(r.ctx, os.Args[0], "-role", "store", r.addrs[0], runner.Streams[0], how, fmt.Sprint(warmUp.Messages+measured.Messages))
	out, err := cmd.StdoutPipe()
	check(r.t, err)
	startProcess(r.t, cmd)
	_, err = fmt.Fscanf(out, "subscribed\n")
	check(r.t, err)
	r.complete((&bench.Runner{Config: runner.Config, Streams: runner.Streams}).Produce(r.ctx, warmUp))
	measure(func() (bench.Result, error) { return runner.Produce(r.ctx, measured) }, cmd.Process.Pid)
	_, err = fmt.Fscanf(out, "complete\n")
	check(r.t, err)
}

// consumeAndStore is that child process. It reports when every consumer has all messages, and runs until it is killed.
func consumeAndStore(addr, stream, how, count string) error {
	ctx := context.Background()
	var messages int
	if _, err := fmt.Sscan(count, &messages); err != nil {
		return err
	}
	var unread sync.WaitGroup
	unread.Add(storerConnections * storersPerConn * messages)
	var conn *client.Conn
	var store func(name string, offset uint64) error
	for i := range storerConnections * storersPerConn {
		if i%storersPerConn == 0 {
			var err error
			if conn, err = client.Dial(ctx, clientConfig(addr)); err != nil {
				return err
			}
			store = newStore(conn, stream, how)
		}
		name, storeOnConn := fmt.Sprint("consumer-", i), store
		deliver := func(d *client.Delivery) {
			for offset := d.Header.BaseOffset; offset < d.Header.Next(); offset++ {
				if err := storeOnConn(name, uint64(offset)); err != nil {
					log.Fatal(err)
				}
				unread.Done()
			}
		}
		if _, err := conn.Subscribe(ctx, client.ConsumerConfig{Stream: stream, Offset: wire.OffsetSpec{Type: wire.OffsetNext}, Deliver: deliver}); err != nil {
			return err
		}
	}
	fmt.Println("subscribed")
	unread.Wait()
	fmt.Println("complete")
	<-conn.Done()
	return nil
}

// newStore returns the function by which a connection's consumers store. Only its reading goroutine may call it.
func newStore(conn *client.Conn, stream, how string) func(name string, offset uint64) error {
	var frames []byte
	stores := 0
	return func(name string, offset uint64) error {
		switch how {
		case storeNever:
			return nil
		case storeSingly:
			return conn.StoreOffset(name, stream, offset)
		}
		frames = wire.Append(frames, &wire.StoreOffset{Reference: name, Stream: stream, Offset: offset})
		if stores++; stores%storersPerConn != 0 {
			return nil
		}
		err := conn.SendFrames(frames)
		frames = frames[:0]
		return err
	}
}
