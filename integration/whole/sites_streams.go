package whole

import (
	"context"
	"fmt"
	"log/slog"
	"net/url"
	"slices"
	"strings"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
)

// streamName is VHOST:NAME.
type streamName string

// Every run has these streams.
const (
	orders streamName = "/:orders"
	carts  streamName = "shop:carts"
	idle   streamName = "/:idle" // it stays empty
)

func (n streamName) split() (vhost, name string) {
	vhost, name, _ = strings.Cut(string(n), ":")
	return vhost, name
}

func (n streamName) arguments() string {
	vhost, name := n.split()
	return name + " --vhost " + vhost
}

func (n streamName) path() string {
	vhost, name := n.split()
	return "/api/v1/streams/" + url.PathEscape(vhost) + "/" + name
}

// streamModel is what a stream must hold.
type streamModel struct {
	messages []message // the consumer has stored the offset of the last one
	trimmed  int       // so many of the oldest are deleted on the primary, but not on the standby
	deleted  bool      // on the primary, so only the standby has it
}

type message struct {
	offset uint64
	body   string
}

func (p *sites) create(name streamName) {
	if p.command(p.primary, "stream create "+name.arguments()).code == 0 { // a quota may refuse it
		p.streams[name] = &streamModel{}
		p.synced = false
	}
}

func (p *sites) delete(name streamName) {
	if p.isWritable(name) {
		p.sync()
		p.succeed(p.primary, "stream delete --yes "+name.arguments())
		p.streams[name].deleted = true
		p.synced = false
	}
}

// trim keeps the last message, whose offset the consumer has stored.
func (p *sites) trim(name streamName) {
	if s := p.streams[name]; p.isWritable(name) && s.trimmed+1 < len(s.messages) {
		p.sync() // a mirror can't copy what has left the disk
		s.trimmed++
		p.succeed(p.primary, fmt.Sprint("stream trim --yes ", name.arguments(), " --before ", s.messages[s.trimmed].offset))
		p.synced = false
	}
}

func (p *sites) isWritable(name streamName) bool {
	vhost, _ := name.split()
	return p.streams[name] != nil && !p.streams[name].deleted && vhost != p.promoted
}

func (p *sites) publish(name streamName) {
	if !p.isWritable(name) {
		return
	}
	c, sent := p.send(p.primary, name)
	_ = c.Close()
	p.streams[name].messages = append(p.streams[name].messages, sent)
	p.succeed(p.primary, fmt.Sprint("tracking set --yes ", name.arguments(), " ", consumerName, " ", sent.offset))
	p.synced = false
}

func (p *sites) connect(s *site, vhost string) *client.Client {
	config := client.Config{Addr: address(s.machines[0].number, streamPort), VirtualHost: vhost, Dial: sockets{&p.network, 0, context.Background()}.DialContext}
	c, err := client.Open(context.Background(), config, client.Options{Patience: siteTimeout, Log: slog.New(slog.NewTextHandler(p.log, nil))})
	p.must(err)
	return c
}

// send publishes a message, and leaves its publisher connected.
func (p *sites) send(s *site, name streamName) (*client.Client, message) {
	vhost, stream := name.split()
	c := p.connect(s, vhost)
	p.sent++
	body := fmt.Sprint("message ", p.sent)
	p.must(c.Publish(context.Background(), stream, client.Message{Body: []byte(body)}))
	return c, message{p.describe(s, name).NextOffset - 1, body}
}

func (p *sites) describe(s *site, name streamName) (stream admin.Stream) {
	why := p.eventually(quorumTimeout, func() string {
		stream = admin.Stream{}
		if why := p.get(s.machines[0], name.path(), &stream); why != "" || stream.Leads {
			return why
		}
		return "it has no leader"
	})
	if why != "" {
		p.fail("R3: %s can't be read: %s", name, why)
	}
	return stream
}

func (p *sites) read(s *site, name streamName) (list []message) {
	count := p.describe(s, name).Messages
	if count == 0 {
		return nil
	}
	vhost, stream := name.split()
	c := p.connect(s, vhost)
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), siteTimeout)
	defer cancel()
	_ = c.Consume(ctx, stream, "", func(_ context.Context, m client.Message) error { // the caller notices what is missing
		if list = append(list, message{m.Offset, string(m.Body)}); uint64(len(list)) == count {
			cancel()
		}
		return nil
	})
	return list
}

// checkStreams fails unless the primary has every message and stored offset, and takes publishers. A forced
// promotion may rewind an offset.
func (p *sites) checkStreams(forced bool) {
	for name, want := range p.streams {
		if want.deleted {
			continue
		}
		if got := p.read(p.primary, name); !slices.Equal(got, want.messages[want.trimmed:]) || p.describe(p.primary, name).Mirror {
			p.fail("R3: %s is read-only, or has %v in place of %v", name, got, want.messages[want.trimmed:])
		}
		if len(want.messages) == 0 {
			continue
		}
		last := want.messages[len(want.messages)-1].offset
		var stored struct{ Value uint64 }
		why := p.get(p.primary.machines[0], name.path()+"/tracking/"+consumerName, &stored)
		switch {
		case why == "" && stored.Value == last:
		case forced && stored.Value <= last: // the consumer repeats the messages
			p.succeed(p.primary, fmt.Sprint("tracking set --yes ", name.arguments(), " ", consumerName, " ", last))
		default:
			p.fail("R3: the consumer of %s is at %d, not at %d %s", name, stored.Value, last, why)
		}
	}
}
