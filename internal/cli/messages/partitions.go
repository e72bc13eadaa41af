package messages

import (
	"cmp"
	"context"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/cli/command"
	"github.com/millrace/millrace/internal/cli/remote"
	"github.com/millrace/millrace/internal/cli/terminal"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/routing"
)

// dialSuperStream connects and lists the partitions of a super stream. If there is no such super
// stream, it returns missing.
func dialSuperStream(ctx context.Context, cfg client.Config, name string, missing error) (*client.Conn, []string, error) {
	conn, err := client.Dial(ctx, cfg)
	if err != nil {
		return nil, nil, err
	}
	partitions, err := conn.Partitions(ctx, name)
	if err == nil {
		return conn, partitions, nil
	}
	conn.Close()
	if client.Code(err) == wire.CodeStreamDoesNotExist {
		err = missing
	}
	return nil, nil, err
}

// partition returns the partition that --routing-key leads to.
func (o *publishOptions) partition(ctx context.Context, cfg client.Config, name string) (string, error) {
	missing := terminal.Fail(terminal.NotFound, "there is no super stream %q", name).Suggest("millrace super list", "without a routing key, if it is a plain stream")
	missing.Err = remote.ErrMissing
	conn, partitions, err := dialSuperStream(ctx, cfg, name, missing)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	if cmp.Or(o.routing, routing.Default(name, partitions)) == routing.Hash {
		partitions = routing.ByHash(o.routingKey, partitions)
	} else {
		partitions, err = conn.Route(ctx, name, o.routingKey)
	}
	switch {
	case err != nil:
		return "", err
	case len(partitions) == 0:
		return "", command.NoRoute(name, cfg.VirtualHost, o.routingKey)
	case len(partitions) > 1:
		return "", terminal.Fail(terminal.Conflict, "the key %q is bound to several partitions: %q", o.routingKey, partitions).Suggest("publish to each of them by its name")
	}
	return partitions[0], nil
}

// explainMissing asks for a routing key if the missing stream is a super stream.
func explainMissing(ctx context.Context, cfg client.Config, name string, missing error) error {
	conn, _, err := dialSuperStream(ctx, cfg, name, missing)
	if err != nil {
		return missing
	}
	conn.Close()
	return terminal.Usage("%q is a super stream, so its messages need a routing key", name).Suggest("--routing-key KEY")
}
