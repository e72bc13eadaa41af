package messages

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/wire"
)

// discoverEvery is how often -f asks for new partitions, because brokers don't announce them.
const discoverEvery = 3 * time.Second

// partitionReaders reads the partitions of a super stream side by side.
type partitionReaders struct {
	out   *printer
	cfg   client.Config
	super string
	spec  wire.OffsetSpec

	all     []*reader
	running int
	ended   chan struct{} // one value from each reader
	failed  sync.Once
	failure error
	stop    context.CancelFunc
}

// run returns when all readers have ended. The first failure stops the others.
func (p *partitionReaders) run(ctx context.Context, partitions []string) error {
	ctx, p.stop = context.WithCancel(ctx)
	defer p.stop()
	p.ended = make(chan struct{})
	for _, partition := range p.unread(partitions) {
		p.start(ctx, newReader(p.out.o, p.out.t, p.out, partition, p.spec))
	}
	var discover <-chan time.Time
	if p.out.o.follow {
		discover = time.Tick(discoverEvery)
	}
	for p.running > 0 {
		select {
		case <-p.ended:
			p.running--
		case <-discover:
			p.discover(ctx)
		}
	}
	return p.failure
}

func (p *partitionReaders) fail(err error) {
	p.failed.Do(func() { p.failure = err })
	p.stop()
}

// unread lists each partition without a reader once, although a stream may have several keys.
func (p *partitionReaders) unread(partitions []string) []string {
	return slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(partitions))), func(name string) bool {
		return slices.ContainsFunc(p.all, func(r *reader) bool { return r.name == name })
	})
}

func (p *partitionReaders) start(ctx context.Context, r *reader) {
	if ctx.Err() != nil && len(p.all) > 0 {
		return
	}
	p.all = append(p.all, r)
	p.running++
	go func() {
		if err := r.run(ctx, p.cfg); err != nil {
			p.fail(r.o.access.Problem(err, r.name))
		}
		p.ended <- struct{}{}
	}()
	<-r.started // a node limits the logins that an address has in progress
}

// discover reads each new partition from its first message, because publishers may have found it earlier.
func (p *partitionReaders) discover(ctx context.Context) {
	partitions, err := p.ask(ctx)
	if client.Code(err) == wire.CodeAccessRefused { // the readers report an outage or a deletion
		p.fail(terminal.Fail(terminal.NotAllowed, "the user's permissions no longer cover %q and all its partitions", p.super).Suggest("millrace permission list"))
	}
	options := *p.out.o
	options.last = 0
	options.startFlag = ""
	spec := client.First()
	if p.spec.Type == wire.OffsetTimestamp {
		spec = p.spec
	}
	for _, partition := range p.unread(partitions) {
		p.out.note("reading the new partition %s", partition)
		p.start(ctx, newReader(&options, p.out.t, p.out, partition, spec))
	}
}

// ask uses any reader's connection, so that one silent node hides nothing for long.
func (p *partitionReaders) ask(ctx context.Context) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, discoverEvery)
	defer cancel()
	for _, i := range rand.Perm(len(p.all)) {
		if consumer := p.all[i].from.Load(); consumer != nil {
			if conn := consumer.Conn(); conn != nil {
				return conn.Partitions(ctx, p.super)
			}
		}
	}
	return nil, nil
}
