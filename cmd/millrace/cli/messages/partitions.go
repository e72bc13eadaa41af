package messages

import (
	"context"
	"errors"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/client/router"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/wire"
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

// A superStream is the target of messages with routing keys.
type superStream struct {
	router.Router
	cfg client.Config
	// compacted is false too if the user may not read the topic.
	compacted bool
}

func findSuperStream(ctx context.Context, cfg client.Config, name, strategy string) (*superStream, error) {
	missing := terminal.Fail(terminal.NotFound, "there is no super stream %q", name).Suggest("millrace super list", "without a routing key, if it is a plain stream")
	missing.Err = remote.ErrMissing
	conn, partitions, err := dialSuperStream(ctx, cfg, name, missing)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	s := &superStream{Router: router.Router{Name: name, Partitions: partitions, Strategy: strategy}, cfg: cfg}
	if len(partitions) > 0 {
		stats, _ := conn.Stats(ctx, partitions[0]) // a publisher needs no right to ask
		s.compacted = stats[wire.StatCompacted] == 1
	}
	return s, nil
}

// checkReplaces fails if a message might not replace the older ones with its key, although the topic is compacted.
func (s *superStream) checkReplaces(o *publishOptions) error {
	switch {
	case !s.compacted:
	case !o.storeKey:
		return terminal.Usage("the topic %q is compacted, and a message replaces older ones only if it has its key", s.Name).Suggest("--store-key")
	case len(s.Partitions) > 1 && o.routing == "":
		return terminal.Fail(terminal.Conflict, "the topic %q is compacted, and a key replaces its older messages only in the same partition", s.Name).
			Because("Kafka's clients choose another partition for a key than this command does").
			Suggest("--routing java or --routing librdkafka    as its Kafka producers do", "--routing hash    if no Kafka producer writes these keys")
	}
	return nil
}

// routePause is the time between two attempts to look up a binding key.
const routePause = 100 * time.Millisecond

// lookUp asks for a binding key. The partitions' publishers reconnect after a failover, so it asks
// their nodes first.
func (s *superStream) lookUp(ctx context.Context, key string, forwarders []*forwarder) ([]string, error) {
	for _, out := range forwarders {
		if conn := out.Conn(); conn != nil {
			if partitions, err := conn.Route(ctx, s.Name, key); !isRetriable(err) {
				return partitions, err
			}
		}
	}
	conn, err := client.Dial(ctx, s.cfg)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return conn.Route(ctx, s.Name, key)
}

// isRetriable reports whether a request has failed for a reason that may pass.
func isRetriable(err error) bool {
	code := client.Code(err)
	return err != nil && !errors.Is(err, client.ErrName) &&
		(code == 0 || code == wire.CodeStreamNotAvailable || code == wire.CodeInternalError)
}

// partition returns the partition of a key. During an outage it retries until the timeout.
func (s *superStream) partition(ctx context.Context, key string, forwarders []*forwarder, timeout time.Duration) (string, error) {
	partitions, err := s.Route(key, func() ([]string, error) {
		for began := time.Now(); ; {
			partitions, err := s.lookUp(ctx, key, forwarders)
			if !isRetriable(err) || time.Since(began) >= timeout {
				return partitions, err
			}
			select {
			case <-ctx.Done():
				return nil, err
			case <-time.After(routePause):
			}
		}
	})
	switch {
	case err != nil:
		return "", err
	case len(partitions) == 0:
		return "", command.NoRoute(s.Name, s.cfg.VirtualHost, key)
	case len(partitions) > 1:
		return "", terminal.Fail(terminal.Conflict, "the key %q is bound to several partitions: %q", key, partitions).Suggest("publish to each of them by its name")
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
	return terminal.Usage("%q is a super stream, so its messages need a routing key", name).Suggest("--routing-key KEY", "--routing-field NAME or --routing-separator TEXT    for a key in each line")
}
