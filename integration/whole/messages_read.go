package whole

import (
	"context"
	"fmt"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// storedLog is what a new reader finds in a stream or partition.
type storedLog struct {
	stream   string
	entries  []entry
	bytes    int    // of the messages and their chunks' headers
	sequence uint64 // the publisher's last id

	lastChunk       uint64 // its first offset
	lastTime        int64  // its timestamp
	firstAtLastTime uint64 // the first offset with that timestamp
}

type entry struct {
	offset uint64
	number int
}

// last returns the zero value for an empty log.
func (l storedLog) last() entry {
	if len(l.entries) == 0 {
		return entry{}
	}
	return l.entries[len(l.entries)-1]
}

func (l storedLog) String() string {
	return fmt.Sprintf("%s up to message %d at offset %d with the publishing id %d", l.stream, l.last().number, l.last().offset, l.sequence)
}

func entriesOf(d *client.Delivery) (entries []entry) {
	for record := range d.Records() { // a damaged one gets the number 0, which nobody has sent
		body, _ := client.UnwrapData(record.Message)
		entries = append(entries, entry{offset: uint64(record.Offset), number: numberIn(body)})
	}
	return entries
}

// checkerConfig leads to the application's cluster, even while the application is kept away.
func (w *world) checkerConfig() client.Config {
	via := w.servingNode()
	if via == nil {
		w.fail("M5: no node is ready")
	}
	return client.Config{Addr: via.node().Addresses().Stream, VirtualHost: w.workload.vhost, Dial: sockets{&w.network, 0, context.Background()}.DialContext}
}

// inquire repeats a call on a new connection until it succeeds.
func (w *world) inquire(what string, call func(context.Context, *client.Conn) error) {
	why := w.eventually(consumeTimeout, func() string {
		ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
		defer cancel()
		c, err := client.Dial(ctx, w.checkerConfig())
		if err == nil {
			defer c.Abort()
			err = call(ctx, c)
		}
		return unless(err == nil, fmt.Sprint(err))
	})
	if why != "" {
		w.fail("M5: %s can't be read: %s", what, why)
	}
}

func (w *world) partitionsOf(name string, super bool) []string {
	streams := []string{name}
	if super {
		w.inquire(name, func(ctx context.Context, c *client.Conn) (err error) {
			streams, err = c.Partitions(ctx, name)
			return err
		})
	}
	return streams
}

func (w *world) readFlows() map[*flow][]storedLog {
	logs := map[*flow][]storedLog{}
	for _, f := range w.workload.flows {
		logs[f] = w.readLogs(f.name, f.super)
	}
	return logs
}

func (w *world) readLogs(name string, super bool) (logs []storedLog) {
	for _, stream := range w.partitionsOf(name, super) {
		why := w.eventually(consumeTimeout, func() string {
			log, err := readLog(w.checkerConfig(), stream)
			if err != nil {
				return err.Error()
			}
			logs = append(logs, log)
			return ""
		})
		if why != "" {
			w.fail("M5: %s can't be read: %s", stream, why)
		}
	}
	return logs
}

func readLog(config client.Config, stream string) (storedLog, error) {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	log := storedLog{stream: stream}
	c, err := client.DialLeader(ctx, config, stream)
	if err != nil {
		return log, err
	}
	defer c.Abort()
	if log.sequence, err = c.QuerySequence(ctx, publisherName, stream); err != nil {
		return log, err
	}
	stats, err := c.Stats(ctx, stream)
	if err != nil || stats[wire.StatFirstChunkID] < 0 {
		return log, err
	}
	err = receive(ctx, c, client.ConsumerConfig{Stream: stream, Offset: client.First()}, func(d *client.Delivery) bool {
		entries := entriesOf(d)
		log.entries = append(log.entries, entries...)
		log.bytes += chunk.ClientHeaderLength + len(d.Data)
		log.lastChunk = entries[0].offset
		if at := int64(d.Header.Timestamp); at != log.lastTime {
			log.lastTime = at
			log.firstAtLastTime = log.lastChunk
		}
		return int64(log.last().offset) < stats[wire.StatCommittedOffset]
	})
	return log, err
}

// receive subscribes, and passes the chunks as they are stored to more, until that returns false.
func receive(ctx context.Context, c *client.Conn, subscription client.ConsumerConfig, more func(*client.Delivery) bool) error {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	done := make(chan struct{})
	wanted := true
	subscription.StoredChunks = true
	subscription.Credit = 100
	subscription.Ended = end
	subscription.Deliver = func(d *client.Delivery) {
		if wanted && !more(d) {
			wanted = false
			close(done)
		}
	}
	if _, err := c.Subscribe(ctx, subscription); err != nil {
		return err
	}
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
