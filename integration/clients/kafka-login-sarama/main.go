// Command kafka-login-sarama is a producer that logs in by SCRAM. ../kafka_logins_test.go describes it.
package main

import (
	"bufio"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/IBM/sarama"
	"github.com/xdg-go/scram"
)

// conversation is the client that sarama's own example brings.
type conversation struct {
	*scram.ClientConversation
	hash scram.HashGeneratorFcn
}

func (c *conversation) Begin(user, password, authorization string) error {
	client, err := c.hash.NewClient(user, password, authorization)
	if err == nil {
		c.ClientConversation = client.NewConversation()
	}
	return err
}

func main() {
	config := sarama.NewConfig()
	config.Producer.Return.Successes = true
	login := &config.Net.SASL
	login.Enable = true
	login.User = os.Getenv("LOGIN")
	login.Password = os.Getenv("PASSWORD")
	login.Mechanism = sarama.SASLMechanism(os.Getenv("MECHANISM"))
	login.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient {
		if login.Mechanism == sarama.SASLTypeSCRAMSHA256 {
			return &conversation{hash: scram.SHA256}
		}
		return &conversation{hash: scram.SHA512}
	}
	producer, err := sarama.NewSyncProducer(strings.Split(os.Getenv("BROKERS"), ","), config)
	if err != nil {
		log.Fatal(err)
	}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		if _, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: "logins", Value: sarama.StringEncoder(input.Text())}); err != nil {
			log.Fatal(err)
		}
		fmt.Println("stored")
	}
}
