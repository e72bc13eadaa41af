package node

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"strconv"

	"github.com/millrace/millrace/node/config"
)

// advertiseKafka completes the advertised addresses of the Kafka ports, and clears those of ports that are off.
// It must run before the stream port fills in the advertised hosts, because that port may listen on another interface.
func (l *portSet) advertiseKafka(c *config.Config) (err error) {
	host := cmp.Or(c.AdvertisedHost, specificHost(c.KafkaAddr))
	tlsHost := cmp.Or(c.AdvertisedTLSHost, c.AdvertisedHost, specificHost(c.KafkaTLSAddr))
	// Clients on a container's host can't resolve its generated name, and no certificate covers that name.
	if c.Broker.Container != nil {
		namedHost, _, _ := net.SplitHostPort(c.KafkaAdvertised)
		l.kafkaByPeer = namedHost == ""
		host = "localhost"
		tlsHost = cmp.Or(c.AdvertisedTLSHost, host)
	}
	if c.KafkaAdvertised, err = completeAdvertised(c.KafkaAdvertised, host, l.Kafka); err != nil {
		return err
	}
	c.KafkaTLSAdvertised, err = completeAdvertised(c.KafkaTLSAdvertised, tlsHost, l.KafkaTLS)
	return err
}

// completeAdvertised fills in the parts that a setting leaves open. An empty defaultHost means this machine's name.
func completeAdvertised(setting, defaultHost string, on []ReservedPort) (_ string, err error) {
	if len(on) == 0 {
		return "", nil
	}
	host, number, _ := net.SplitHostPort(setting) // it is valid or empty
	if host = cmp.Or(host, defaultHost); host == "" {
		if host, err = os.Hostname(); err != nil {
			return "", fmt.Errorf("advertise this host: %w; set advertised.host", err)
		}
	}
	return net.JoinHostPort(host, cmp.Or(number, strconv.Itoa(portNumber(on[0])))), nil
}
