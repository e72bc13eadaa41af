package stream

import (
	"cmp"
	"slices"
)

// PausedClient is a consumer or a publisher that waits for a permission which its user has lost.
type PausedClient struct {
	User, VHost, Stream string
	Publishes           bool   // it needs the permission to write, and not the one to read
	Name                string // of the consumer or publisher, if it has one
}

// PausedClients lists this node's paused clients, sorted by user and stream.
func (p *Port) PausedClients() (list []PausedClient) {
	for _, s := range p.sessions() {
		if s.handshake.library.givesUp {
			list = append(list, s.uses.paused(s.User())...)
		}
	}
	slices.SortFunc(list, func(x, y PausedClient) int {
		return cmp.Or(cmp.Compare(x.User, y.User), cmp.Compare(x.VHost, y.VHost), cmp.Compare(x.Stream, y.Stream), cmp.Compare(x.Name, y.Name))
	})
	return list
}

func (us *streamUses) paused(user string) (list []PausedClient) {
	us.mu.Lock()
	defer us.mu.Unlock()
	for _, p := range us.publishers {
		if stream := p.use.stream; p.use.writes.forbids() {
			list = append(list, PausedClient{User: user, VHost: stream.VHost, Stream: stream.Name, Publishes: true, Name: p.publisherName})
		}
	}
	for _, sub := range us.subscriptions {
		if stream := sub.use.stream; sub.use.reads.forbids() {
			list = append(list, PausedClient{User: user, VHost: stream.VHost, Stream: stream.Name, Name: sub.properties[propertyName]})
		}
	}
	return list
}
