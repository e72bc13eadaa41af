package broker

import (
	"fmt"
	"time"

	"github.com/millrace/millrace/broker/cursor"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/broker/socket"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/notices"
	"github.com/millrace/millrace/segstore/chunk"
)

// Any goroutine may call the methods in this file.

// Readers counts this node's AMQP consumers of a stream, and its stream connections that consume it.
func (c *Client) Readers(stream chunk.Incarnation) int { return c.broker.waker.Listeners(stream) }

// OnAdvance calls advanced after messages were committed to a stream. Any goroutine calls advanced, which must not block.
func (c *Client) OnAdvance(stream chunk.Incarnation, consumerLog *route.ConsumerLog, advanced func()) (cancel func()) {
	return c.broker.waker.Watch(stream, consumerLog.Watch, advanced)
}

// Follow counts a consumer, and registers its functions with OnAdvance and OnChange. Call cancel once. That releases the ConsumerLog too.
func (c *Client) Follow(stream chunk.Incarnation, consumerLog *route.ConsumerLog, advanced, changed func()) (cancel func()) {
	cancelChanges := c.OnChange(stream, func(_, _ *catalog.Stream) { changed() })
	c.CountConsumers(1)
	cancelAdvances := c.OnAdvance(stream, consumerLog, advanced)
	return func() {
		cancelAdvances()
		c.CountConsumers(-1)
		cancelChanges()
		consumerLog.Release()
	}
}

// NewKeeper returns what runs the cursors of the connection's writer.
func (c *Client) NewKeeper(w *socket.Writer) cursor.Keeper {
	return cursor.Keeper{Budget: c.config.Memory, Memory: &c.broker.cursorMemory, Account: c.account, Admit: w.Admit, Closed: c.waiter.Closed}
}

// CountConsumers changes the node's number of consumers.
func (c *Client) CountConsumers(change int) { c.broker.stats.consumers.Add(int64(change)) }

// CountDeliveries adds to the node's stats.
func (c *Client) CountDeliveries(stream chunk.Incarnation, d cursor.Counts) {
	stats := &c.broker.stats
	if d.Messages > 0 {
		stats.delivered.Add(d.Messages)
		stats.byStream.add(stream, d.Messages)
	}
	if d.FilterSent+d.FilterSkipped+d.Overtaken > 0 {
		stats.filterSent.Add(d.FilterSent)
		stats.filterSkipped.Add(d.FilterSkipped)
		stats.overtaken.Add(d.Overtaken)
	}
}

// StartAhead is the notice about a subscription that began beyond its stream's end.
var StartAhead = notices.Kind{Code: "subscription_ahead", Lasts: 15 * time.Minute}

// ReportStartAhead gives the notice StartAhead. The consumer's name may be empty.
func (c *Client) ReportStartAhead(stream *catalog.Stream, consumerName string, requested, end chunk.Offset) {
	text := fmt.Sprintf("%s subscribed to %q in %q at offset %d when it ended at %d", c.name, stream.Name, stream.VHost, requested, end)
	c.config.Notices.Set(StartAhead, notices.Subject{Stream: uint64(stream.Incarnation), Name: consumerName}, notices.Text(text))
}
