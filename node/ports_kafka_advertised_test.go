package node

import (
	"net"
	"os"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/pflag"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/internal/nettest"
	"github.com/millrace/millrace/node/config"
)

// anyHostSockets reserves ports on any host, which the network in memory can't.
type anyHostSockets struct{ memorySockets }

func (s anyHostSockets) Reserve(network, addr string) (ReservedPort, error) {
	_, number, _ := net.SplitHostPort(addr)
	return s.memorySockets.Reserve(network, "127.0.0.1:"+number)
}

func TestKafka_advertisedAddresses(t *testing.T) {
	machine, _ := os.Hostname()
	const both = "--kafka-addr :9092 --kafka-tls-addr 0.0.0.0:9093 "
	for _, row := range []struct {
		flags         string
		container     bool
		plain, secure string
	}{
		{flags: "--kafka-advertised a:1 --kafka-tls-advertised b:2"},
		{flags: both, plain: machine + ":9092", secure: machine + ":9093"},
		{flags: both + "--stream-addr 127.0.0.1:5552", plain: machine + ":9092", secure: machine + ":9093"},
		{flags: "--kafka-addr 127.0.0.2:9092 --kafka-tls-addr [::1]:9093", plain: "127.0.0.2:9092", secure: "[::1]:9093"},
		{flags: both + "--advertised-host a --advertised-port 1", plain: "a:9092", secure: "a:9093"},
		{flags: both + "--advertised-host a --advertised-tls-host b", plain: "a:9092", secure: "b:9093"},
		{flags: both + "--advertised-host a --kafka-advertised :1 --kafka-tls-advertised {{.NodeName}}.b:2", plain: "a:1", secure: "n1.b:2"},
		{flags: both, container: true, plain: "localhost:9092", secure: "localhost:9093"},
		{flags: both + "--advertised-tls-host b", container: true, plain: "localhost:9092", secure: "b:9093"},
		{flags: "--kafka-addr :9092 --kafka-advertised a:1", container: true, plain: "a:1"},
	} {
		flags := pflag.NewFlagSet("", pflag.PanicOnError)
		config.AddFlags(flags, config.Server())
		_ = flags.Parse(strings.Fields("--node-name n1 --http-addr 127.0.0.1:7080 --tls-cert c --tls-key k " + row.flags))
		c, err := config.Load(config.Server(), "", nil, flags)
		if err != nil {
			t.Fatal(err)
		}
		if row.container {
			c.Broker.Container = new(broker.ContainerNetwork)
		}
		n := newNode(anyHostSockets{memorySockets: memorySockets{Network: new(nettest.Network)}}, c, "", hclog.NewNullLogger())
		if err := n.takePorts(t.Context()); err != nil {
			t.Fatal(err)
		}
		if a := n.Addresses(); a.KafkaAdvertised != row.plain || a.KafkaTLSAdvertised != row.secure {
			t.Errorf("%+v: the node advertises %q and %q", row, a.KafkaAdvertised, a.KafkaTLSAdvertised)
		}
		n.ports.Close()
	}
}
