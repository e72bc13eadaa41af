package management

import (
	"cmp"
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/broker"
)

// clients serves the connections, publishers and consumers of all nodes.
type clients struct{ *backend }

func (c clients) connections(r *admin.Request) (list []object, err error) {
	all, err := c.Server.Clients.Connections(r)
	for _, one := range all.Items {
		if selects(r, "vhost", one.VHost) && selects(r, "user", one.User) && selects(r, "name", one.Name) && selectsProtocol(r, one.Protocol) {
			list = append(list, connection(&one))
		}
	}
	if name := r.PathValue("name"); err == nil && name != "" && len(list) == 0 {
		err = fmt.Errorf("%w: %q", admin.ErrNoConnection, name)
	}
	return list, err
}

func connection(c *admin.Connection) object {
	// The .NET and Python clients fail on an entry without a connection_name.
	properties := objectOf(c.Properties)
	properties["connection_name"] = c.Properties["connection_name"]
	o := object{
		"name": c.Name, "node": c.Node, "user": c.User, "vhost": c.VHost, "protocol": "stream", "state": "running",
		"connected_at": c.Connected.UnixMilli(), "client_properties": properties, "user_provided_name": properties["connection_name"],
		"auth_mechanism": c.Mechanism, "ssl": c.TLS != "", "frame_max": c.FrameMax, "timeout": c.HeartbeatSeconds, "channels": c.Channels,
	}
	peer, local, _ := strings.Cut(c.Name, " -> ")
	o["peer_host"], o["peer_port"] = splitAddress(peer)
	o["host"], o["port"] = splitAddress(local)
	switch c.Protocol {
	case broker.ProtocolAMQP:
		o["protocol"] = "AMQP 0-9-1"
	case broker.ProtocolKafka:
		o["protocol"] = "Kafka"
	}
	if c.Blocked {
		o["state"] = "blocked"
	}
	return o
}

// splitAddress returns zero values for the parts that are missing.
func splitAddress(address string) (host string, port int) {
	host, text, _ := net.SplitHostPort(address)
	port, _ = strconv.Atoi(text)
	return host, port
}

func (c clients) closeInVHost(r *admin.Request) (any, error) {
	if err := c.checkConnection(r); err != nil {
		return nil, err
	}
	return c.Server.Clients.Close(r)
}

// checkConnection returns an error if the path names a connection that does not exist.
func (c clients) checkConnection(r *admin.Request) (err error) {
	if r.PathValue("name") != "" {
		_, err = c.connections(r)
	}
	return err
}

func (c clients) publishers(r *admin.Request) (list []object, err error) {
	all, err := c.Server.Clients.Publishers(r)
	for _, p := range all.Items {
		if selectsUse(r, &p.AtStream) {
			list = append(list, object{
				"queue": object{"name": p.Stream, "vhost": p.VHost}, "connection_details": connectionDetails(&p.AtStream),
				"publisher_id": p.ID, "reference": p.Reference, "published": p.Published, "confirmed": p.Confirmed, "errored": p.Refused,
			})
		}
	}
	return list, cmp.Or(err, checkStream(r), c.checkConnection(r))
}

// consumers lists subscriptions in one of RabbitMQ's two forms.
func (c clients) consumers(form func(*admin.Consumer) object) lister {
	return func(r *admin.Request) (list []object, err error) {
		all, err := c.Server.Clients.Consumers(r)
		for _, one := range all.Items {
			if selectsUse(r, &one.AtStream) {
				o := form(&one)
				o["queue"] = object{"name": one.Stream, "vhost": one.VHost}
				o["active"] = one.Activity != "waiting"
				o["activity_status"] = cmp.Or(one.Activity, "up")
				list = append(list, o)
			}
		}
		return list, cmp.Or(err, c.checkConnection(r))
	}
}

// streamConsumer is the form of /api/stream/consumers.
func streamConsumer(c *admin.Consumer) object {
	return object{
		"connection_details": connectionDetails(&c.AtStream), "subscription_id": c.ID, "properties": objectOf(c.Properties),
		"credits": c.Credit, "consumed": c.Consumed, "offset": *cmp.Or(c.Offset, new(uint64)), "offset_lag": *cmp.Or(c.Lag, new(uint64)),
	}
}

// queueConsumer is the form of /api/consumers, which was made for AMQP channels.
func queueConsumer(c *admin.Consumer) object {
	channel := connectionDetails(&c.AtStream)
	channel["connection_name"] = c.Connection
	channel["name"] = ""
	channel["number"] = c.Channel
	o := object{
		"channel_details": channel, "consumer_tag": fmt.Sprint("stream.subid-", c.ID), "arguments": objectOf(c.Properties),
		"ack_required": false, "exclusive": false, "prefetch_count": c.Prefetch, "consumer_timeout": 0,
	}
	if c.Protocol == broker.ProtocolAMQP {
		channel["name"] = fmt.Sprintf("%s (%d)", c.Connection, c.Channel)
		o["consumer_tag"] = cmp.Or(c.Properties["consumer_tag"], c.Reference)
		o["ack_required"] = true
		delete(o["arguments"].(object), "name")
	}
	return o
}

func selectsUse(r *admin.Request, at *admin.AtStream) bool {
	return selects(r, "vhost", at.VHost) && selects(r, "stream", at.Stream) && selects(r, "name", at.Connection) && selectsProtocol(r, at.Protocol)
}

// selectsProtocol leaves the clients of other protocols out of the lists below /api/stream, as RabbitMQ does.
func selectsProtocol(r *admin.Request, protocol string) bool {
	other := protocol == broker.ProtocolAMQP || protocol == broker.ProtocolKafka
	return !other || !strings.HasPrefix(r.URL.Path, "/api/stream/")
}

func connectionDetails(at *admin.AtStream) object {
	peer, _, _ := strings.Cut(at.Connection, " -> ")
	host, port := splitAddress(peer)
	return object{"name": at.Connection, "node": at.Node, "user": at.User, "peer_host": host, "peer_port": port}
}
