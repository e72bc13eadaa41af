package client

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/wire"
)

// A stream hides a super stream of the same name: new publishers take the stream, and running consumers never
// see their messages. Brokers allow such a pair, so this file keeps a Client from creating one.

// checkStreamName refuses a new stream that would hide a super stream. The protocol shows every direct exchange as
// one, so only a partition named NAME-… counts.
func checkStreamName(ctx context.Context, conn *Conn, name string) error {
	partitions, err := conn.Partitions(ctx, name)
	if !slices.ContainsFunc(partitions, func(partition string) bool { return strings.HasPrefix(partition, name+"-") }) {
		return outageOnly(err)
	}
	if _, err := conn.topology(ctx, name); Code(err) != wire.CodeStreamDoesNotExist {
		return outageOnly(err)
	}
	return fmt.Errorf("%q is a super stream, and a stream of that name would hide it: %w", name, check(wire.KeyCreate, wire.CodePreconditionFailed))
}

// checkSuperStreamNames refuses a new super stream that a stream would hide, or whose partitions would hide another.
func checkSuperStreamNames(ctx context.Context, conn *Conn, name string, partitions []string) error {
	if _, err := conn.Partitions(ctx, name); Code(err) != wire.CodeStreamDoesNotExist {
		return outageOnly(err)
	}
	_, err := conn.topology(ctx, name)
	if err == nil {
		return fmt.Errorf("a stream has that name, and would hide the super stream: %w", check(wire.KeyCreateSuperStream, wire.CodePreconditionFailed))
	}
	if isRetriable(err) {
		return err
	}
	for _, partition := range partitions {
		if err := checkStreamName(ctx, conn, partition); err != nil {
			return err
		}
	}
	return nil
}

// outageOnly drops a final answer, such as "does not exist" or a missing permission. The creation then decides.
func outageOnly(err error) error {
	if err != nil && isRetriable(err) {
		return err
	}
	return nil
}
