package mirror

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/millrace/millrace/admin"
)

// clients is what a source tells about the clients that could still write to it. Virtual hosts have the
// source's names, except in closed.
type clients struct {
	publishers  []publisher
	connections []connection
	// unknown says why the lists may lack somebody.
	unknown []string
	// closed has the demoted streams that have a leader. Their old leaders can confirm nothing any more.
	closed map[qualifiedName]bool
}

type publisher struct{ vhost, stream, user, connection string }

func (p publisher) describe() string {
	if p.connection == "" { // RabbitMQ learns it some seconds later
		return ""
	}
	return fmt.Sprintf(" of user %q (%s)", p.user, p.connection)
}

type connection struct {
	vhost, user, name string
	listsPublishers   bool // its publishers are in the list
}

// askRabbit lists RabbitMQ's clients. It knows no AMQP publishers, and shows connections some seconds late.
func (c *clients) askRabbit(ctx context.Context, from *source) error {
	var overview struct {
		DisableStats bool `json:"disable_stats"`
	}
	if err := from.getList(ctx, "/api/overview", &overview); err != nil {
		return err
	}
	var publishers []struct {
		Queue struct{ Name, VHost string }
		// Connection is an empty list until RabbitMQ knows it.
		Connection json.RawMessage `json:"connection_details"`
	}
	switch err := from.getList(ctx, "/api/stream/publishers", &publishers); {
	case errors.Is(err, errNotFound):
		c.unknown = append(c.unknown, "its plugin rabbitmq_stream_management is off")
	case overview.DisableStats: // the list is then empty
		c.unknown = append(c.unknown, "its statistics are off")
	case err != nil:
		return err
	}
	for _, p := range publishers {
		var details struct{ Name, User string }
		_ = json.Unmarshal(p.Connection, &details)
		c.publishers = append(c.publishers, publisher{p.Queue.VHost, p.Queue.Name, details.User, details.Name})
	}
	var connections []struct {
		Name, User, VHost, Protocol string
		Label                       any `json:"user_provided_name"`
	}
	if err := from.getList(ctx, "/api/connections", &connections); err != nil {
		return err
	}
	for _, conn := range connections {
		label, labelled := conn.Label.(string)
		if feeds := conn.User == from.User && (strings.HasPrefix(label, connectionLabel) || !labelled && overview.DisableStats); !feeds {
			c.connections = append(c.connections, connection{conn.VHost, conn.User, conn.Name, conn.Protocol == "stream" && len(c.unknown) == 0})
		}
	}
	return nil
}

func (c *clients) askMillrace(ctx context.Context, from *source) error {
	var publishers admin.Across[admin.Publisher]
	var connections admin.Across[admin.Connection]
	if err := errors.Join(from.getList(ctx, "/api/v1/publishers", &publishers), from.getList(ctx, "/api/v1/connections", &connections)); err != nil {
		return err
	}
	c.unknown = publishers.Unknown
	for _, p := range publishers.Items {
		c.publishers = append(c.publishers, publisher{p.VHost, p.Stream, p.User, p.Connection})
	}
	for _, conn := range connections.Items {
		declaresPublishers := conn.Protocol != "amqp" && conn.Protocol != "kafka"
		c.connections = append(c.connections, connection{conn.VHost, conn.User, conn.Name, declaresPublishers})
	}
	return nil
}

// askDemoted reads whether streams are demoted, and whether they have a leader, from one state of
// the source's catalog. A demotion takes the leader away, and the next one is recorded only after
// a majority has stopped accepting the old one's writes.
func (c *clients) askDemoted(ctx context.Context, from *source, localVHost func(string) (string, bool)) error {
	var streams []admin.Stream
	if err := from.getList(ctx, "/api/v1/streams", &streams); err != nil {
		return err
	}
	c.closed = map[qualifiedName]bool{}
	for _, s := range streams {
		if vhost, covered := localVHost(s.VHost); covered && s.Mirror && s.Leader != "" {
			c.closed[qualifiedName{vhost, s.Name}] = true
		}
	}
	return nil
}

// clientsOf asks the source. A failure becomes part of the answer.
func (a *audit) clientsOf(ctx context.Context, from *source) *clients {
	c := &clients{}
	ask := c.askMillrace
	if len(a.feed.Source.Rabbit) > 0 {
		ask = c.askRabbit
	}
	err := ask(ctx, from)
	for _, s := range a.there.streams {
		if s.mirrored {
			err = errors.Join(err, c.askDemoted(ctx, from, a.localVHost))
			break
		}
	}
	if err != nil {
		c.unknown = append(c.unknown, strings.ReplaceAll(err.Error(), "\n", "; "))
	}
	return c
}
