package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"

	"github.com/hashicorp/go-hclog"
)

// tasks tracks a node's goroutines and its first fatal error.
type tasks struct {
	log    hclog.Logger
	group  sync.WaitGroup
	ctx    context.Context // ends when the node stops
	cancel context.CancelFunc

	failed    context.Context // its cause is the first fatal error
	setFailed context.CancelCauseFunc
}

func newTasks(log hclog.Logger) *tasks {
	t := &tasks{log: log}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.failed, t.setFailed = context.WithCancelCause(context.Background())
	return t
}

// run starts a goroutine that Stop waits for.
func (t *tasks) run(task func(context.Context)) { t.group.Go(func() { task(t.ctx) }) }

// serve runs an accept loop for each listener. Any result other than closed is fatal.
func (t *tasks) serve(what string, listeners []net.Listener, closed error, loop func(net.Listener) error) {
	for _, l := range listeners {
		t.group.Go(func() {
			if err := loop(l); !errors.Is(err, closed) {
				t.fail(fmt.Errorf("serve %s on %s: %w", what, l.Addr(), err))
			}
		})
	}
}

// fail records a fatal error. The node's owner must then call Stop.
func (t *tasks) fail(err error) {
	if err != nil && t.failed.Err() == nil {
		t.log.Error("the node must stop", "error", err)
		t.setFailed(err)
	}
}

// wait marks the node as stopped and waits for its goroutines.
func (t *tasks) wait() {
	t.setFailed(errors.New("the node was stopped"))
	t.group.Wait()
}
