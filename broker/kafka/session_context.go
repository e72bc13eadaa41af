package kafka

import (
	"context"
	"time"
)

// longContext is RequestContext for work that grows with its partitions. It lasts for timeout if that is longer,
// but only while the connection does.
func (h *handlers) longContext(timeout time.Duration) (context.Context, context.CancelFunc) {
	usual, endUsual := h.client.RequestContext()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(usual), max(timeout, h.client.Config().RequestTimeout))
	go func() {
		defer cancel()
		defer endUsual()
		select {
		case <-ctx.Done():
			return
		case <-usual.Done():
		}
		select {
		case <-ctx.Done():
		case <-h.client.Waiter().Stopping:
		}
	}()
	return ctx, cancel
}
