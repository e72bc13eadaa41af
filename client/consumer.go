package client

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"sync/atomic"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/compress"
)

// ConsumerConfig says what to read, and how. Stream, Deliver, and Offset or Start are
// needed.
type ConsumerConfig struct {
	Stream string
	Offset wire.OffsetSpec
	// Start, if set, computes the offset instead of Offset, for example by querying a stored one.
	// If it fails, so does the subscription.
	Start func(context.Context, *Conn) (wire.OffsetSpec, error)
	// Deliver is called for each chunk.
	Deliver func(*Delivery)
	// DeliverRaw, if set, is called instead with each chunk's unchecked bytes, which are valid during
	// the call. With RabbitMQ's property chunk_selector=all they include trailers.
	DeliverRaw func(chunk []byte)
	// Credit is how many chunks may be on their way; default 10, or 256 with an expression.
	Credit uint16
	// ManualCredit makes the caller responsible for Consumer.Credit. Otherwise the consumer grants
	// one credit whenever Deliver returns.
	ManualCredit bool
	// Properties go with Subscribe: name, single-active-consumer, filter.0, …
	Properties map[string]string
	// Expression makes the broker send only the messages that match it, such as "region = 'eu' AND total > 100".
	// Each run of adjacent matches is a chunk. Subscribe fails with ErrExpression if the broker can't do that.
	Expression string
	// StoredChunks turns coalescing off, so that timestamps are exact. Otherwise a fast consumer may get
	// the small chunks of up to 100 ms as one, with the first one's timestamp.
	StoredChunks bool
	// SkipCRC leaves the data of chunks unchecked.
	SkipCRC bool
	// Update, if set, answers the broker's ConsumerUpdate; without it, a member
	// that becomes active reads from Offset.
	Update func(active bool) wire.OffsetSpec
	// Rewound, if set, is called when a ReliableConsumer gives up its position, because the stream was
	// restored, recovered or promoted by force. It goes on at from. Forget all offsets from before the call.
	Rewound func(from wire.OffsetSpec)
	// CreditRefused, if set, is called when the broker refuses credit. Ended, if set, is called
	// when the consumer ends other than by its Close. It gets ErrClosed if the Conn was closed.
	CreditRefused func(wire.ResponseCode)
	Ended         func(error)

	// updateVia replaces Update for a reader. When an activation begins, it may wait for responses on via's connection.
	updateVia func(via *Consumer, active bool) wire.OffsetSpec
}

// Consumer is a subscription.
type Consumer struct {
	conn  *Conn
	id    uint8
	cfg   ConsumerConfig
	ended atomic.Bool
	// requested is closed when Subscribe returns.
	requested chan struct{}
	// delivery belongs to the running callback, and is reused for every chunk. delivery.from is
	// the requested start offset.
	delivery  Delivery
	callbacks callbackQueue
}

// Subscribe opens a consumer.
func (c *Conn) Subscribe(ctx context.Context, cfg ConsumerConfig) (*Consumer, error) {
	if err := checkNames(cfg.Stream); err != nil {
		return nil, err
	}
	cfg.Properties = cfg.properties(&c.Server)
	hasExpression, err := c.Server.checkExpression(cfg.Properties)
	switch {
	case err != nil:
		return nil, err
	case cfg.Credit == 0 && hasExpression:
		cfg.Credit = expressionCredit
	case cfg.Credit == 0:
		cfg.Credit = 10
	}
	if cfg.Start != nil {
		if cfg.Offset, err = cfg.Start(ctx, c); err != nil {
			return nil, err
		}
	}
	s := &Consumer{conn: c, cfg: cfg, requested: make(chan struct{})}
	defer close(s.requested)
	s.delivery.consumer = s
	s.readFrom(cfg.Offset)
	if s.id, err = freeID(c, &c.consumers, s); err != nil {
		return nil, err
	}
	err = c.requestOK(ctx, func(id uint32) wire.Command {
		return &wire.Subscribe{Correlation: id, SubscriptionID: s.id, Stream: cfg.Stream, Offset: cfg.Offset,
			Credit: cfg.Credit, Properties: wire.PropertiesFrom(cfg.Properties)}
	})
	switch {
	case err == nil:
		return s, nil
	case Code(err) == 0: // the broker may still accept it
		s.abandon(s.id)
	default:
		c.consumers[s.id].CompareAndSwap(s, nil)
	}
	return nil, err
}

// abandon unsubscribes in the background, because the broker may still have the subscription. Until it
// answers, a placeholder keeps the id and drops late frames, which the id's next user would take for its own.
func (s *Consumer) abandon(id uint8) {
	placeholder := &Consumer{conn: s.conn, id: id, requested: s.requested}
	placeholder.ended.Store(true)
	if s.conn.consumers[id].CompareAndSwap(s, placeholder) {
		go func() {
			<-s.requested
			ctx, cancel := context.WithTimeout(context.Background(), forever)
			defer cancel()
			_ = placeholder.Close(ctx) // usually the broker has dropped it already
		}()
	}
}

// ID is the subscription's id on the wire.
func (s *Consumer) ID() uint8 { return s.id }

// Credit allows n more chunks. It may be called by Deliver.
func (s *Consumer) Credit(n uint16) {
	for ; n > math.MaxInt16; n -= math.MaxInt16 { // brokers read the number as signed
		s.conn.sendSoon(&wire.Credit{SubscriptionID: s.id, Credit: math.MaxInt16})
	}
	s.conn.sendSoon(&wire.Credit{SubscriptionID: s.id, Credit: n})
}

// Close unsubscribes. Chunks already on their way are dropped.
func (s *Consumer) Close(ctx context.Context) error {
	s.ended.Store(true)
	if s.conn.consumers[s.id].Load() != s {
		return nil // already ended, and the id may have been reused
	}
	err := s.conn.requestOK(ctx, func(id uint32) wire.Command {
		return &wire.Unsubscribe{Correlation: id, SubscriptionID: s.id}
	})
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) { // no answer yet
		s.abandon(s.id)
	} else {
		s.conn.consumers[s.id].CompareAndSwap(s, nil)
	}
	return err
}

func (s *Consumer) end(err error) {
	if !s.ended.Swap(true) && s.cfg.Ended != nil {
		s.cfg.Ended(err)
	}
}

func (s *Consumer) readFrom(spec wire.OffsetSpec) {
	s.delivery.from = 0
	if spec.Type == wire.OffsetAt {
		s.delivery.from = chunk.Offset(spec.Offset)
	}
}

// update answers a ConsumerUpdate.
func (s *Consumer) update(active bool) wire.OffsetSpec {
	var spec wire.OffsetSpec
	if s.cfg.updateVia != nil {
		spec = s.cfg.updateVia(s, active)
	} else if s.cfg.Update != nil {
		spec = s.cfg.Update(active)
	}
	switch {
	case !active:
	case spec.Type == wire.OffsetNone:
		s.readFrom(s.cfg.Offset)
	default:
		s.readFrom(spec)
	}
	return spec
}

// receive hands a chunk on.
func (s *Consumer) receive(d *wire.Deliver) error {
	if s.ended.Load() {
		return nil
	}
	if s.cfg.DeliverRaw != nil {
		s.cfg.DeliverRaw(d.Chunk)
	} else if err := s.deliver(d); err != nil {
		return err
	}
	if !s.cfg.ManualCredit {
		s.Credit(1)
	}
	return nil
}

// deliver checks a chunk and calls Deliver.
func (s *Consumer) deliver(d *wire.Deliver) error {
	header, err := chunk.DecodeClient(d.Chunk)
	data := d.Chunk[wire.ChunkHeaderSize:]
	switch {
	case err != nil:
	case !s.cfg.SkipCRC:
		err = header.VerifyData(data)
	case len(data) != int(header.DataLength):
		err = chunk.ErrLength
	}
	if err != nil {
		return fmt.Errorf("chunk at offset %d of %q: %w", header.BaseOffset, s.cfg.Stream, err)
	}
	s.delivery.Header = header
	s.delivery.Data = data
	s.delivery.Committed = chunk.Offset(d.CommittedChunkID)
	s.cfg.Deliver(&s.delivery)
	return nil
}

// Delivery is one chunk. It is valid during the call to Deliver only.
type Delivery struct {
	Header chunk.Header
	Data   []byte
	// Committed is the base offset of the last committed chunk that the broker
	// knows of; 0 with Deliver version 1.
	Committed chunk.Offset

	consumer *Consumer
	from     chunk.Offset
	unpack   compress.Unpacker
}

// Record is one message. Message is valid until the next record is read.
type Record struct {
	Offset    chunk.Offset
	Timestamp chunk.Timestamp // the chunk's
	Message   []byte
}

// Records yields the chunk's records, unpacking sub-batches. It skips records before the requested
// offset and stops after an error.
func (d *Delivery) Records() iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		going := true
		give := func(offset chunk.Offset, message []byte) {
			if going && offset >= d.from {
				going = yield(Record{Offset: offset, Timestamp: d.Header.Timestamp, Message: message}, nil)
			}
		}
		entries := d.Header.EntriesIn(d.Data)
		for going && entries.Next() {
			e := entries.Entry()
			if !e.SubBatch {
				give(e.Offset, e.Body)
				continue
			}
			if e.Offset+chunk.Offset(e.Records) <= d.from {
				continue
			}
			if err := d.messages(&e, give); err != nil {
				if going {
					yield(Record{Offset: e.Offset}, err)
				}
				return
			}
		}
		if err := entries.Err(); going && err != nil {
			yield(Record{}, err)
		}
	}
}

// messages calls give for each message of a sub-batch.
func (d *Delivery) messages(e *chunk.Entry, give func(chunk.Offset, []byte)) error {
	body, err := d.unpack.Unpack(e.Compression, e.Body, int(e.Uncompressed))
	if err != nil {
		return fmt.Errorf("sub-batch at offset %d: %w", e.Offset, err)
	}
	offset := e.Offset
	return chunk.Messages(body, e.Records, func(message []byte) {
		give(offset, message)
		offset++
	})
}
