// Command kafka-sarama is a counting application on sarama. ../kafka_applications_test.go describes it.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/IBM/sarama"
)

func main() {
	sarama.Logger = log.Default()
	if err := count(); err != nil {
		log.Fatal(err)
	}
}

func count() error {
	config := sarama.NewConfig()
	config.Net.SASL.Enable = true
	config.Net.SASL.User = os.Getenv("LOGIN")
	config.Net.SASL.Password = os.Getenv("PASSWORD")
	group, err := sarama.NewConsumerGroup(strings.Split(os.Getenv("BROKERS"), ","), os.Getenv("GROUP"), config)
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	for ctx.Err() == nil {
		// Consume returns at each rebalance.
		if err := group.Consume(ctx, []string{os.Getenv("TOPIC")}, printer{}); err != nil && ctx.Err() == nil {
			return err
		}
	}
	return group.Close()
}

type printer struct{}

func (printer) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (printer) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (printer) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for {
		select {
		case message, open := <-claim.Messages():
			if !open {
				return nil
			}
			fmt.Printf("record %d %d %s\n", message.Partition, message.Offset, message.Value)
			session.MarkMessage(message, "")
		case <-session.Context().Done():
			return nil
		}
	}
}
