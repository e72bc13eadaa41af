package tables

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Topic is a compact topic of one partition that moves between clusters. It takes the offsets from the answers, so it
// works across offset gaps.
type Topic struct {
	Name string
	// Open returns a new client of the cluster that has the topic now.
	Open func(...kgo.Opt) *kgo.Client

	writer  Writer
	written Written
}

// NewTopic does not create it. Create it with the configs of Eager.
func NewTopic(name string, open func(...kgo.Opt) *kgo.Client) *Topic {
	return &Topic{Name: name, Open: open, writer: Writer{Keys: 100, ValueBytes: 100}}
}

// Eager are configs under which a round follows each write within seconds.
var Eager = []string{"cleanup.policy=compact", "segment.ms=1000", "min.cleanable.dirty.ratio=0"}

// Write sends batches of ten records, one after the other.
func (t *Topic) Write(ctx context.Context, batches int) error {
	c := t.Open()
	defer c.Close()
	for range batches {
		records := make([]*kgo.Record, 10)
		for i := range records {
			m := t.writer.Next()
			records[i] = &kgo.Record{Topic: t.Name, Key: m.Key, Value: m.Value}
		}
		if err := c.ProduceSync(ctx, records...).FirstErr(); err != nil {
			return fmt.Errorf("write to %s: %w", t.Name, err)
		}
		for _, r := range records {
			t.written = append(t.written, Message{Offset: uint64(r.Offset), Key: r.Key, Value: r.Value})
		}
	}
	return nil
}

// Next returns the offset after the last record.
func (t *Topic) Next() uint64 {
	if len(t.written) == 0 {
		return 0
	}
	return t.written[len(t.written)-1].Offset + 1
}

// LoseFrom forgets the records that a restore or a forced promotion has given up.
func (t *Topic) LoseFrom(offset uint64) {
	t.written = slices.DeleteFunc(t.written, func(m Message) bool { return m.Offset >= offset })
}

// Check reads the topic, and checks T1 and T2. It returns how many records compaction has removed.
func (t *Topic) Check(ctx context.Context) (removed int, _ error) {
	c := t.Open(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{t.Name: {0: kgo.NewOffset().AtStart()}}))
	defer c.Close()
	var got []Message
	for next := uint64(0); next < t.Next(); {
		for r := range c.PollFetches(ctx).RecordsAll() {
			got = append(got, Message{Offset: uint64(r.Offset), Key: r.Key, Value: r.Value})
			next = uint64(r.Offset) + 1
		}
		if ctx.Err() != nil {
			return 0, fmt.Errorf("a reader of %s stops at offset %d, before %d", t.Name, next, t.Next())
		}
	}
	return len(t.written) - len(got), t.written.Check(got, 0, t.Next())
}
