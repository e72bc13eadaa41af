package peers

import (
	"context"
	"encoding/binary"
	"fmt"
	"strconv"
	"time"

	amqp10 "github.com/Azure/go-amqp"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cmd/millrace/cli/bench"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/amqp"
	"github.com/millrace/millrace/wire/sqlfilter"
)

const (
	// The messages take the regions in turn, so no two matches are adjacent, and the last message is one.
	regions         = 100
	lastRegionOnly  = "region = '99'"
	filterBatch     = 1000
	filterCredit    = 256
	batchesInSecond = 30 // of a round's length
)

// A scanner passes the bodies that lastRegionOnly selects to take, until that returns false.
type scanner func(take func(body []byte) bool) error

// filterScan measures how many messages a broker scans. It fails unless exactly the matches arrive.
func filterScan(r *round) {
	stream := r.createStreams(1, nil)[0]
	total := filterBatch * max(1, int(r.span.Seconds()*batchesInSecond))
	messages := harness.Messages(total, func(i int) []byte {
		body := make([]byte, small.Size)
		binary.BigEndian.PutUint32(body, uint32(i))
		return amqp.AppendData(amqp.AppendProperties(nil, [][2]string{{"region", strconv.Itoa(i % regions)}}), body)
	})
	check(r.t, harness.Publish(r.ctx, r.dial(r.addrs[0]), client.PublisherConfig{Stream: stream, FrameMessages: filterBatch}, messages...))
	flushDisk(r.t)
	connect := r.streamScanner
	if r.amqp10Addr != "" {
		connect = r.amqp10Scanner
	}
	scan := connect(stream)
	once := func(context.Context) (bench.Result, error) {
		begin := time.Now()
		got, want := -1, -1
		err := scan(func(body []byte) bool {
			got = int(binary.BigEndian.Uint32(body))
			want += regions
			return got == want && got < total-1
		})
		if err == nil && got != want {
			err = fmt.Errorf("the filter delivered message %d in place of %d", got, want)
		}
		return bench.Result{Messages: uint64(total), Seconds: time.Since(begin).Seconds()}, err
	}
	r.measure(func() (bench.Result, error) { return repeat(r.ctx, r.span, small.Size, once) })
}

func (r *round) streamScanner(stream string) scanner {
	conn := r.dial(r.addrs[0])
	return func(take func([]byte) bool) error {
		ctx, finish := context.WithCancel(r.ctx)
		defer finish()
		config := client.ConsumerConfig{
			Stream: stream, Offset: wire.FromOffset(0), Credit: filterCredit, Properties: map[string]string{"filter.0": sqlfilter.Prefix + lastRegionOnly},
		}
		return r.consume(ctx, conn, config, func(message []byte) {
			if body, _ := amqp.Body(message); ctx.Err() == nil && !take(body) {
				finish()
			}
		})
	}
}

// amqp10Scanner uses the only protocol on which RabbitMQ has SQL filters. It acknowledges nothing.
func (r *round) amqp10Scanner(stream string) scanner {
	const sqlDescriptor = 0x120
	conn, err := amqp10.Dial(r.ctx, "amqp://"+r.amqp10Addr, &amqp10.ConnOptions{SASLType: amqp10.SASLTypePlain("guest", "guest")})
	check(r.t, err)
	r.t.Cleanup(func() { conn.Close() })
	session, err := conn.NewSession(r.ctx, nil)
	check(r.t, err)
	return func(take func([]byte) bool) error {
		receiver, err := session.NewReceiver(r.ctx, "/queues/"+stream, &amqp10.ReceiverOptions{
			Credit: filterCredit, RequestedSenderSettleMode: amqp10.SenderSettleModeSettled.Ptr(),
			Filters: []amqp10.LinkFilter{
				amqp10.NewLinkFilter("rabbitmq:stream-offset-spec", 0, "first"), amqp10.NewLinkFilter("sql-filter", sqlDescriptor, lastRegionOnly),
			},
		})
		for err == nil {
			var m *amqp10.Message
			if m, err = receiver.Receive(r.ctx, nil); err == nil && !take(m.GetData()) {
				return receiver.Close(r.ctx)
			}
		}
		return err
	}
}
