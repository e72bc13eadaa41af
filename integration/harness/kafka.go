package harness

import (
	"bytes"
	"fmt"
	"net"
	"os/exec"
	"strconv"

	"github.com/millrace/millrace/internal/nettest"
)

// WithKafka turns the Kafka port on, as an argument of any start or of AddArgs. The node's first start sets
// Node.Kafka, unless the test has. While the node runs a release without that port, the argument has no effect.
//
// A cluster's nodes run `server`, so their clients must log in and create their topics.
const WithKafka = "<with the Kafka port>"

// KafkaAddrs are the nodes' addresses for Kafka's clients.
func (c *Cluster) KafkaAddrs() (addrs []string) {
	for _, n := range c.Nodes {
		addrs = append(addrs, n.Kafka)
	}
	return addrs
}

// kafkaFlags returns what WithKafka stands for. The port shares the stream port's host, which also suits a namespace.
func (n *Node) kafkaFlags(stream string) ([]string, error) {
	const flag = "--kafka-addr"
	if n.Kafka == "" {
		port, err := nettest.TakePort()
		if err != nil {
			return nil, err
		}
		host, _, _ := net.SplitHostPort(stream)
		n.Kafka = net.JoinHostPort(host, strconv.Itoa(port))
	}
	if n.program != "" {
		switch text, err := exec.Command(n.program, "server", flag, "", "--help").CombinedOutput(); {
		case err != nil && bytes.Contains(text, []byte(flag)): // the program doesn't know it
			return nil, nil
		case err != nil:
			return nil, fmt.Errorf("%s server --help: %w\n%s", n.program, err, text)
		}
	}
	return []string{flag, n.Kafka}, nil
}
