package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"regexp"
	"strings"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/node/config"
)

// engineHostName matches the host names that container engines generate.
var engineHostName = regexp.MustCompile(`^[0-9a-f]{12}$`)

// resolveAutoHost replaces an advertised.host of "auto" with the command's usual default. It reports
// whether the broker should choose an address for each connection. That takes a single node whose host
// name and listening address nobody has chosen.
func resolveAutoHost(c *config.Config, hostName string) bool {
	if c.AdvertisedHost != config.AutoHost {
		return false
	}
	c.AdvertisedHost = ""
	if c.Dev {
		c.AdvertisedHost = config.Dev().AdvertisedHost
	}
	return !c.Clustered() && specificHost(c.StreamAddr) == "" && engineHostName.MatchString(hostName)
}

// checkRabbitVolume notices a deployment in which only RabbitMQ's image was replaced.
func checkRabbitVolume(c *config.Config) error {
	volume := c.Image.RabbitData
	if _, err := os.Stat(volume); err != nil || strings.HasPrefix(c.DataDir+"/", volume+"/") {
		return nil
	}
	return fmt.Errorf("a volume is mounted at %s, but the node keeps its data in %s, which may vanish with the container; "+
		"mount an empty volume there, and RabbitMQ's files at any other path", volume, c.DataDir)
}

// inspectContainer adapts the advertised address to a container. It runs before anything reads
// advertised.host.
func (n *Node) inspectContainer(context.Context) error {
	if ignored := n.config.Image.Ignored; len(ignored) > 0 {
		n.log.Warn("these settings of RabbitMQ have no effect; millrace server --help lists ours", "variables", strings.Join(ignored, " "))
	}
	if err := checkRabbitVolume(&n.config); err != nil {
		if _, missing := identityFile(n.config.DataDir); missing != nil && !n.config.Image.Development {
			return err
		}
		n.log.Warn(err.Error())
	}
	hostName, _ := os.Hostname() // takePorts reports the error, if it needs the name
	if !resolveAutoHost(&n.config, hostName) {
		return nil
	}
	gateways, errRoutes := defaultGateways()
	addresses, errAddresses := net.InterfaceAddrs()
	if err := errors.Join(errRoutes, errAddresses); err != nil {
		n.log.Warn("the container's network can't be read, so all clients get the same address: set advertised.host", "error", err)
		return nil
	}
	network := &broker.ContainerNetwork{Gateways: gateways}
	for _, address := range addresses {
		if subnet, err := netip.ParsePrefix(address.String()); err == nil {
			network.Subnets = append(network.Subnets, subnet)
		}
	}
	n.config.Broker.Container = network
	return nil
}
