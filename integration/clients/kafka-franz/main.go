// Command kafka-franz is a counting application on franz-go. ../kafka_applications_test.go describes it.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

func main() {
	role := consume
	if os.Getenv("ROLE") == "produce" {
		role = produce
	}
	err := role(
		kgo.SeedBrokers(strings.Split(os.Getenv("BROKERS"), ",")...),
		kgo.SASL(plain.Auth{User: os.Getenv("LOGIN"), Pass: os.Getenv("PASSWORD")}.AsMechanism()),
		kgo.WithLogger(kgo.BasicLogger(log.Writer(), kgo.LogLevelInfo, nil)),
	)
	if err != nil {
		log.Fatal(err)
	}
}

func produce(options ...kgo.Opt) error {
	client, err := kgo.NewClient(options...)
	if err != nil {
		return err
	}
	defer client.Close()
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		topic, value, _ := strings.Cut(lines.Text(), " ")
		client.Produce(context.Background(), &kgo.Record{Topic: topic, Key: []byte(value), Value: []byte(value)}, func(r *kgo.Record, err error) {
			if err != nil {
				fmt.Println("failed", value, err)
				return
			}
			printRecord(r)
		})
	}
	return client.Flush(context.Background())
}

func consume(options ...kgo.Opt) error {
	topics := strings.Split(os.Getenv("TOPICS"), ",")
	if os.Getenv("SETTINGS") == "group.protocol=consumer" {
		options = append(options, kgo.ServerSideBalancer())
	}
	client, err := kgo.NewClient(append(options, kgo.ConsumerGroup(os.Getenv("GROUP")), kgo.ConsumeTopics(topics...))...)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	for {
		fetches := client.PollFetches(ctx)
		fetches.EachRecord(printRecord)
		if ctx.Err() != nil {
			return nil
		}
		for _, failure := range fetches.Errors() {
			if !isInformational(failure.Err) {
				return failure.Err
			}
			log.Print(failure.Err)
		}
	}
}

// isInformational tells the errors that the documentation of Fetches.Errors calls so. The client recovers from them by itself.
func isInformational(err error) bool {
	return errors.As(err, new(*kgo.ErrGroupSession)) || errors.As(err, new(*kgo.ErrDataLoss))
}

func printRecord(r *kgo.Record) {
	fmt.Println("record", r.Topic, r.Partition, r.Offset, string(r.Value))
}
