// Command kafka-sarama is a counting application on sarama. ../kafka_applications_test.go describes it.
//
// The files 1.38.mod and 1.45.mod build it with those releases. Its only setting is version, as in version=2.8.0 or version=max.
package main

import (
	"bufio"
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
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() (err error) {
	config := sarama.NewConfig()
	config.Net.SASL.Enable = true
	config.Net.SASL.User = os.Getenv("LOGIN")
	config.Net.SASL.Password = os.Getenv("PASSWORD")
	switch version, isSet := strings.CutPrefix(os.Getenv("SETTINGS"), "version="); {
	case version == "max":
		config.Version = sarama.MaxVersion
	case isSet:
		if config.Version, err = sarama.ParseKafkaVersion(version); err != nil {
			return err
		}
	}
	brokers := strings.Split(os.Getenv("BROKERS"), ",")
	if os.Getenv("ROLE") == "produce" {
		return produce(brokers, config)
	}
	return consume(brokers, config)
}

func produce(brokers []string, config *sarama.Config) error {
	config.Producer.Return.Successes = true // a SyncProducer needs it
	producer, err := sarama.NewSyncProducer(brokers, config)
	if err != nil {
		return err
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		topic, value, _ := strings.Cut(lines.Text(), " ")
		partition, offset, err := producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Key: sarama.StringEncoder(value), Value: sarama.StringEncoder(value)})
		if err != nil {
			fmt.Println("failed", value, err)
			continue
		}
		fmt.Println("record", topic, partition, offset, value)
	}
	return producer.Close()
}

func consume(brokers []string, config *sarama.Config) error {
	group, err := sarama.NewConsumerGroup(brokers, os.Getenv("GROUP"), config)
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	for ctx.Err() == nil {
		// Consume returns at each rebalance.
		if err := group.Consume(ctx, strings.Split(os.Getenv("TOPICS"), ","), printer{}); err != nil && ctx.Err() == nil {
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
			fmt.Println("record", message.Topic, message.Partition, message.Offset, string(message.Value))
			session.MarkMessage(message, "")
		case <-session.Context().Done():
			return nil
		}
	}
}
