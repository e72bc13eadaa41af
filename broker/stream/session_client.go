package stream

import (
	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// client adds what this port often asks about a broker.Client. Any goroutine may call these methods.
type client struct{ *broker.Client }

func (c client) view() *catalog.State { return c.Directory().View() }

// stream looks a stream up in the connection's virtual host.
func (c client) stream(name string) (*catalog.Stream, bool) { return c.view().Stream(c.VHost(), name) }

// exists reports whether the catalog still has a stream.
func (c client) exists(stream chunk.Incarnation) bool {
	_, exists := c.view().Incarnation(stream)
	return exists
}

// slot counts one publisher or subscription in its user's quota and in the node's total.
type slot struct {
	quota *admission.QuotaUse
	count func(change int)
}

func (s slot) take() {
	s.count(1)
	s.quota.ChannelOpened()
}

func (s slot) free() {
	s.count(-1)
	s.quota.ChannelClosed()
}
