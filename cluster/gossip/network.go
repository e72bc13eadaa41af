package gossip

import (
	"context"
	"log"
	"net"

	"github.com/hashicorp/memberlist"
)

// Network carries gossip's packets and connections.
type Network interface {
	// Listen opens a port at an IP address. Port 0 takes a free one.
	Listen(ip string, port int) (Port, error)
	DialContext(ctx context.Context, network, addr string) (net.Conn, error)
}

// Port is an open port for packets and connections.
type Port interface {
	memberlist.NodeAwareTransport
	// GetAutoBindPort returns the port's number.
	GetAutoBindPort() int
}

// systemNetwork is the operating system's UDP and TCP.
type systemNetwork struct {
	net.Dialer
	log *log.Logger
}

// portTries bounds the search for a port that is free for UDP and TCP.
const portTries = 10

func (n *systemNetwork) Listen(ip string, port int) (Port, error) {
	config := &memberlist.NetTransportConfig{BindAddrs: []string{ip}, BindPort: port, Logger: n.log}
	for try := 1; ; try++ {
		t, err := memberlist.NewNetTransport(config)
		if err == nil {
			return t, nil
		}
		if port != 0 || try == portTries {
			return nil, err
		}
	}
}
