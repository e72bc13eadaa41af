// Command kafka-go is a counting application on segmentio's kafka-go. ../kafka_applications_test.go describes it.
//
// It departs from the defaults in three ways. The writer asks for acknowledgements, because it gets none by default.
// It is asynchronous, so that it waits for no batch.
// The reader commits a record after handling it, whereas ReadMessage commits first and so can lose it on any broker.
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

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl/plain"
)

func main() {
	role := consume
	if os.Getenv("ROLE") == "produce" {
		role = produce
	}
	login := plain.Mechanism{Username: os.Getenv("LOGIN"), Password: os.Getenv("PASSWORD")}
	if err := role(strings.Split(os.Getenv("BROKERS"), ","), login); err != nil {
		log.Fatal(err)
	}
}

func produce(brokers []string, login plain.Mechanism) error {
	writer := &kafka.Writer{
		Addr:         kafka.TCP(brokers...),
		Transport:    &kafka.Transport{SASL: login},
		RequiredAcks: kafka.RequireAll,
		Async:        true, // otherwise each call waits a second for its batch to fill
		Completion:   report,
		ErrorLogger:  log.Default(),
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		topic, value, _ := strings.Cut(lines.Text(), " ")
		message := kafka.Message{Topic: topic, Key: []byte(value), Value: []byte(value)}
		if err := writer.WriteMessages(context.Background(), message); err != nil {
			report([]kafka.Message{message}, err)
		}
	}
	return writer.Close()
}

func report(messages []kafka.Message, err error) {
	for _, message := range messages {
		if err != nil {
			fmt.Println("failed", string(message.Value), err)
			continue
		}
		printRecord(message)
	}
}

func consume(brokers []string, login plain.Mechanism) error {
	dialer := *kafka.DefaultDialer
	dialer.SASLMechanism = login
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers:     brokers,
		Dialer:      &dialer,
		GroupID:     os.Getenv("GROUP"),
		GroupTopics: strings.Split(os.Getenv("TOPICS"), ","),
		ErrorLogger: log.Default(),
	})
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	err := handleRecords(ctx, reader)
	if ctx.Err() != nil {
		err = nil
	}
	return errors.Join(err, reader.Close())
}

func handleRecords(ctx context.Context, reader *kafka.Reader) error {
	for {
		message, err := reader.FetchMessage(ctx)
		if err != nil {
			return fmt.Errorf("fetch: %w", err)
		}
		printRecord(message)
		if err := reader.CommitMessages(ctx, message); err != nil {
			return fmt.Errorf("commit: %w", err)
		}
	}
}

func printRecord(m kafka.Message) {
	fmt.Println("record", m.Topic, m.Partition, m.Offset, string(m.Value))
}
