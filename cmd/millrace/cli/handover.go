package cli

import (
	"context"
	"errors"
	"time"

	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// handoverPause is the time between two tries. A handover, in which a leader passes its stream to
// another node, usually takes less than a second.
const handoverPause = 100 * time.Millisecond

// change sends an API request that changes stored offsets or publishers' sequences. While the stream's leader is
// handing over, it retries for up to --timeout.
func (c *confirmedCall) change(ctx context.Context, method, path string, body, into any) error {
	return acrossHandover(ctx, c.Timeout, func() error { return c.Call(ctx, method, path, body, into) })
}

// acrossHandover repeats a call that a leader refused because it is handing its stream over,
// until the next leader answers.
func acrossHandover(ctx context.Context, timeout time.Duration, call func() error) error {
	err := call()
	if !errors.Is(err, remote.ErrHandingOver) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for err != nil && terminal.Explain(err).Code == terminal.Unreachable {
		select {
		case <-time.After(handoverPause):
			err = call()
		case <-ctx.Done():
			return err
		}
	}
	return err
}
