package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"

	"github.com/millrace/millrace/internal/usertext"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// argumentForms converts the values that people write to those that brokers take.
var argumentForms = []struct {
	key     string
	convert func(string) (string, bool)
	hint    string
}{
	{"max-age", usertext.MaxAge, "whole seconds or more with a unit, such as 7d"},
	{"max-bytes", between(usertext.Size, 1, math.MaxInt64), "a size, such as 20GB"},
	{"max-length-bytes", between(usertext.Size, 1, math.MaxInt64), "a size, such as 20GB"},
	{"stream-max-segment-size-bytes", between(usertext.Size, 1, 3e9), "a size of up to 3GB"},
	{"stream-filter-size-bytes", between(usertext.Size, 16, 255), "16 to 255"},
	{"initial-cluster-size", between(usertext.Whole, 1, math.MaxInt64), "a whole number above 0"},
	{"stream-initial-offset", between(usertext.Whole, 0, int64(chunk.ContentOffsetMax)), "an offset"},
	{"queue-leader-locator", leaderLocator, "client-local or balanced"},
}

func between(parse func(string) (int64, bool), lowest, highest int64) func(string) (string, bool) {
	return func(text string) (string, bool) {
		n, ok := parse(text)
		return strconv.FormatInt(n, 10), ok && lowest <= n && n <= highest
	}
}

func leaderLocator(text string) (string, bool) {
	return text, slices.Contains([]string{"client-local", "balanced", "random", "least-leaders", "min-masters"}, text)
}

// convertArguments returns the arguments in the protocol's form. It keeps a value that it can't convert,
// and describes it in problem.
func convertArguments(written map[string]string) (arguments map[string]string, problem string) {
	arguments = maps.Clone(written)
	for _, a := range argumentForms {
		text, given := written[a.key]
		switch value, ok := a.convert(text); {
		case !given:
		case ok:
			arguments[a.key] = value
		default:
			problem = fmt.Sprintf("%s is %q, but must be %s", a.key, text, a.hint)
		}
	}
	return arguments, problem
}

// declare creates a stream or super stream, and succeeds if it exists already. The protocol's refusal
// has only a code, so declare adds the reason.
func (c *Client) declare(ctx context.Context, name string, written map[string]string, create func(*Conn, map[string]string) error) error {
	given, problem := convertArguments(written)
	arguments := maps.Clone(given)
	limit, renamed := given["max-bytes"]
	if _, both := given["max-length-bytes"]; renamed && !both {
		delete(arguments, "max-bytes")
		arguments["max-length-bytes"] = limit
	}
	err := c.ask(ctx, c.timeout(timeoutDefault), func(conn *Conn) error {
		err := create(conn, arguments)
		if !renamed || Code(err) != wire.CodePreconditionFailed || !exists(ctx, conn, name) {
			return err
		}
		// An earlier release of this client may have created the stream without the limit.
		if err = create(conn, given); Code(err) == wire.CodeStreamAlreadyExists {
			c.options.Log.Warn("the stream exists without max-bytes; millrace stream retention sets it", "stream", name)
		}
		return err
	})
	switch code := Code(err); {
	case err == nil, code == wire.CodeStreamAlreadyExists:
		return nil
	case code == wire.CodePreconditionFailed && errors.Unwrap(err) == nil:
		problem = cmp.Or(problem, "it exists with other arguments, or its name or an argument is not allowed, or a quota is reached, or the cluster is a standby")
		return fmt.Errorf("declare %q: %s: %w", name, problem, err)
	}
	return fmt.Errorf("declare %q: %w", name, err)
}

// logOtherArguments warns if an existing partition has other arguments. Brokers compare them only when a single
// stream is declared.
func (c *Client) logOtherArguments(ctx context.Context, conn *Conn, super, partition string, arguments map[string]string) {
	if exists(ctx, conn, partition) && Code(conn.Create(ctx, partition, arguments)) == wire.CodePreconditionFailed {
		c.options.Log.Warn("the super stream exists with other arguments, and keeps them; millrace stream retention changes its limits",
			"stream", super, "declared", arguments)
	}
}

func exists(ctx context.Context, conn *Conn, stream string) bool {
	answer, err := conn.Metadata(ctx, stream)
	return err == nil && slices.ContainsFunc(answer.Streams.Slice(), func(s wire.StreamMetadata) bool { return s.Code == wire.CodeOK })
}
