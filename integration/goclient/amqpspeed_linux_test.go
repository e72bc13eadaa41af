package goclient

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/speed"
)

// Both brokers get the same client and the same load, and keep their default settings. So Millrace
// syncs before it confirms, and RabbitMQ does not.
const (
	speedBodyBytes = 100
	speedWindow    = 1000 // unconfirmed messages, and the prefetch count
	speedAckEvery  = 100
	speedRatioMin  = 2
)

// A contestant is a broker, with what each round has measured.
type contestant struct {
	name, addr string
	pid        int
	// By job: messages a second, and the microseconds of the broker and the client for a message.
	rates, cpu, clientCPU map[string][]float64
}

func (c *contestant) forget() {
	c.rates = map[string][]float64{}
	c.cpu = map[string][]float64{}
	c.clientCPU = map[string][]float64{}
}

// TestAMQPSpeed publishes with confirms and consumes over AMQP 0-9-1, on Millrace and on RabbitMQ's
// streams. The brokers take turns, and the medians count. AMQP_ROUNDS starts it; AMQP_MESSAGES is
// the size of a round.
func TestAMQPSpeed(t *testing.T) {
	if os.Getenv("AMQP_ROUNDS") == "" {
		t.Skip("make bench OF=amqp runs this test")
	}
	rounds, messages := must(strconv.Atoi(os.Getenv("AMQP_ROUNDS"))), must(strconv.Atoi(cmp.Or(os.Getenv("AMQP_MESSAGES"), "100000")))
	peer, node := startRabbit(t), harness.Start(t, "--amqp-addr", "127.0.0.1:0")
	ours := &contestant{name: "Millrace", addr: node.AMQP, pid: node.PID()}
	theirs := &contestant{name: "RabbitMQ", addr: peer.amqp, pid: peer.pid}
	for round := range 1 + rounds {
		for _, c := range []*contestant{ours, theirs} {
			if round <= 1 { // round 0 only warms the broker up
				c.forget()
			}
			c.play(t, fmt.Sprint("round-", round), messages)
		}
	}
	for _, job := range []string{"publishing with confirms", "consuming"} {
		for _, c := range []*contestant{ours, theirs} {
			t.Logf("FIGURE AMQP %s, %s: %.0f messages/s (%.0f to %.0f), CPU for a message: broker %.1f µs, client %.1f µs", job, c.name,
				speed.Median(c.rates[job]), speed.Quantile(c.rates[job], 0), speed.Quantile(c.rates[job], 1), speed.Median(c.cpu[job]), speed.Median(c.clientCPU[job]))
		}
		ratio := speed.Median(ours.rates[job]) / speed.Median(theirs.rates[job])
		t.Logf("FIGURE AMQP %s: %.2f times RabbitMQ's speed", job, ratio)
		if ratio < speedRatioMin {
			t.Errorf("%s must be at least %d times as fast as on RabbitMQ", job, speedRatioMin)
		}
	}
}

func (c *contestant) play(t *testing.T, stream string, messages int) {
	conn := must(amqp.Dial("amqp://guest:guest@" + c.addr))
	defer conn.Close()
	defer time.AfterFunc(hangs, func() { _ = conn.CloseDeadline(time.Now()) }).Stop()
	channel := must(conn.Channel())
	must(channel.QueueDeclare(stream, true, false, false, false, amqp.Table{"x-queue-type": "stream"}))
	c.measure("publishing with confirms", messages, func() { publishConfirmed(t, channel, stream, messages) })
	c.measure("consuming", messages, func() { consumeAll(t, channel, stream, messages) })
	must(channel.QueueDelete(stream, false, false, false))
}

func (c *contestant) measure(job string, messages int, work func()) {
	syscall.Sync() // so that nobody waits for what the other broker has left unwritten
	perMessage := func(pid int) float64 { return float64(must(speed.CPUTime(pid)).Microseconds()) / float64(messages) }
	broker, client, began := perMessage(c.pid), perMessage(os.Getpid()), time.Now()
	work()
	c.rates[job] = append(c.rates[job], float64(messages)/time.Since(began).Seconds())
	c.cpu[job] = append(c.cpu[job], perMessage(c.pid)-broker)
	c.clientCPU[job] = append(c.clientCPU[job], perMessage(os.Getpid())-client)
}

func publishConfirmed(t *testing.T, channel *amqp.Channel, stream string, messages int) {
	confirms := channel.NotifyPublish(make(chan amqp.Confirmation, speedWindow))
	must(0, channel.Confirm(false))
	for i := range messages + speedWindow {
		if i >= speedWindow && !(<-confirms).Ack {
			t.Fatalf("message %d is not confirmed", i-speedWindow)
		}
		if i < messages {
			must(0, channel.Publish("", stream, false, false, amqp.Publishing{
				DeliveryMode: amqp.Persistent, Body: harness.AppendMessage(nil, 1, uint64(i), speedBodyBytes),
			}))
		}
	}
}

func consumeAll(t *testing.T, channel *amqp.Channel, stream string, messages int) {
	must(0, channel.Qos(speedWindow, 0, false))
	deliveries := must(channel.Consume(stream, "speed", false, false, false, false, amqp.Table{"x-stream-offset": "first"}))
	for i := range messages {
		d := <-deliveries
		if producer, number, _ := harness.ParseMessage(d.Body); producer != 1 || number != uint64(i) {
			t.Fatalf("delivery %d is %+v", i, d)
		}
		if (i+1)%speedAckEvery == 0 {
			must(0, d.Ack(true))
		}
	}
	must(0, channel.Cancel("speed", false))
}
