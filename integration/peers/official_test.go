package peers

import (
	"sync/atomic"
	"time"

	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/message"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/millrace/millrace/cmd/millrace/cli/bench"
)

// publishOfficial sends one message a frame with RabbitMQ's Go client. Its default window is that of single.
func publishOfficial(r *round) {
	name := r.createStreams(1, nil)[0]
	env, err := stream.NewEnvironment(stream.NewEnvironmentOptions().SetUri("rabbitmq-stream://guest:guest@" + r.addrs[0] + "/%2f"))
	check(r.t, err)
	defer env.Close()
	producer, err := env.NewProducer(name, nil)
	check(r.t, err)
	var confirmed, refused atomic.Uint64
	answers := producer.NotifyPublishConfirmation()
	go func() {
		for statuses := range answers {
			for _, status := range statuses {
				if status.IsConfirmed() {
					confirmed.Add(1)
				} else {
					refused.Add(1)
				}
			}
		}
	}()
	r.measure(func() (bench.Result, error) {
		body := make([]byte, single.Size)
		begin := time.Now()
		for time.Since(begin) < r.span || confirmed.Load() == 0 {
			if err := producer.BatchSend([]message.StreamMessage{amqp.NewMessage(body)}); err != nil {
				return bench.Result{}, err
			}
		}
		n := confirmed.Load()
		return bench.Result{Messages: n, Refused: refused.Load(), PerSecond: float64(n) / time.Since(begin).Seconds()}, nil
	})
}
