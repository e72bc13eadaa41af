package saving

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/integration/tables"
	"github.com/millrace/millrace/internal/packed"
	"github.com/millrace/millrace/internal/packed/packedtest"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// This file gives the world compact topics. Each node has a model of the cleaner, whose tombstones expire in the next round.

// table is what a model has in addition if its stream is cleaned.
type table struct {
	// cleaned has each node's chunks below its horizon.
	cleaned map[protocol.NodeID][]Chunk
	paused  map[protocol.NodeID]int
	// outruns means that the cleaner ignores the bucket, as that of a standby's source does.
	outruns bool
}

// Restored is what a restore takes from the bucket.
type Restored struct {
	Messages    []tables.Message
	First, Next chunk.Offset
	// Saved is the time up to which the bucket has all changes.
	Saved chunk.Timestamp
	// Whole means that it is meant to have every message up to its time.
	Whole bool
}

// Restore is set by history_test.go. It returns nil if the bucket has nothing of the stream at that time.
var Restore func(_ context.Context, folder objects.Store, _ chunk.Incarnation, until chunk.Timestamp) (*Restored, error)

func (c *site) createTable(name string, i chunk.Incarnation, leader protocol.NodeID, lagMax string) *model {
	configs := map[string]string{"cleanup.policy": "compact"}
	if lagMax != "" {
		configs["max.compaction.lag.ms"] = lagMax
	}
	kafka, err := catalog.NewKafkaConfigs(configs)
	if err != nil {
		c.t.Fatal(err)
	}
	m := &model{table: &table{cleaned: map[protocol.NodeID][]Chunk{}, paused: map[protocol.NodeID]int{}}}
	c.locked(func() { c.logs[i] = m })
	c.must(&catalog.CreateStreams{Streams: []catalog.NewStream{{VHost: "/", Name: name, Incarnation: i, Replicas: nodeIDs, Kafka: kafka, Cleaning: true}}})
	c.elect(i, leader)
	return m
}

// put appends a compressed chunk with two records.
func (c *site) put(m *model, first, second packedtest.Record) {
	c.mu.Lock()
	defer c.mu.Unlock()
	added := Chunk{Before: m.digest(), After: chunk.Digest(c.random.Uint64())}
	added.Content = packedtest.Content(m.next(), chunk.Timestamp(time.Now().UnixMilli()), packedtest.Entry(chunk.CompressionSnappy, first, second))
	m.chunks = append(m.chunks, added)
	m.changes++
	m.bytes += uint64(len(added.Data))
}

// putRandom changes two of some keys. Every fifth change is a deletion.
func (c *site) putRandom(m *model, keys, bytes int) {
	var records [2]packedtest.Record
	for i := range records {
		records[i].Key = fmt.Append(nil, "key", c.random.IntN(keys))
		for deletes := c.random.IntN(5) == 0; !deletes && len(records[i].Value) <= bytes/2; {
			records[i].Value = fmt.Appendf(records[i].Value, "%016x", c.random.Uint64())
		}
	}
	c.put(m, records[0], records[1])
}

// horizonOf returns the index of a node's first chunk that is not thinned.
func (m *model) horizonOf(id protocol.NodeID) int {
	if m.table == nil || len(m.cleaned[id]) == 0 {
		return 0
	}
	return int(m.cleaned[id][len(m.cleaned[id])-1].Next() / 2)
}

// logOf returns the chunks that a node has.
func (m *model) logOf(id protocol.NodeID) []Chunk {
	horizon := m.horizonOf(id)
	if horizon <= m.start {
		return m.chunks[m.start:]
	}
	thinned := slices.DeleteFunc(slices.Clone(m.cleaned[id]), func(c Chunk) bool { return c.Next() <= m.offsetAt(m.start) })
	return append(thinned, m.chunks[horizon:]...)
}

// clean runs a round of one node's cleaner, over the whole units that the catalog allows. It needs the lock.
func (c *site) clean(s *catalog.Stream, id protocol.NodeID) {
	m := c.logs[s.Incarnation]
	end := m.next()
	if limit := s.HorizonMax(); limit != nil && !m.outruns {
		end = min(end, *limit)
	}
	horizon := end / (2 * unitChunks) * (2 * unitChunks)
	expiredBelow := m.offsetAt(m.horizonOf(id))
	if m.paused[id] > 0 || horizon < expiredBelow {
		return
	}
	log := slices.DeleteFunc(slices.Clone(m.logOf(id)), func(c Chunk) bool { return c.Next() > horizon })
	last := map[string]chunk.Offset{}
	for i := range log {
		_ = packed.Keys(&log[i].Content, func(message *packed.Message) { last[string(message.Key)] = message.Offset })
	}
	var cleaned []Chunk
	var purge chunk.Offset
	end = m.offsetAt(m.start)
	for _, old := range log {
		purge = max(purge, old.Thin.Purge)
		kept, err := new(packed.Thinner).Thin(&old.Content, func(message *packed.Message) bool {
			isLast := last[string(message.Key)] == message.Offset
			expires := isLast && message.Tombstone && message.Offset+1 < expiredBelow
			if expires {
				purge = max(purge, message.Offset+1)
			}
			return isLast && !expires
		})
		if err != nil {
			c.t.Fatal(err)
		}
		if endsUnit := old.Next()%(2*unitChunks) == 0; kept.Entries > 0 || endsUnit {
			kept.Hole = kept.BaseOffset - end
			kept.Thin.Horizon = horizon
			kept.Thin.Purge = purge
			old.Content = kept
			cleaned = append(cleaned, old)
			end = kept.Next()
			purge = 0
		}
	}
	m.cleaned[id] = cleaned
}

// cleanAll runs a round on every node.
func (c *site) cleanAll(i chunk.Incarnation) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s, _ := c.state.Incarnation(i)
	for _, id := range nodeIDs {
		c.clean(s, id)
	}
}

func (r replica) Cleaning() (log layout.Cleaning) {
	r.mu.Lock()
	defer r.mu.Unlock()
	m := r.logs[r.stream]
	var cleaned chunk.Cleaned
	for _, c := range m.logOf(r.id) {
		cleaned.Add(c.Start(), c.Records, c.Thin)
		log.Bytes += TotalsOf(&c.Chunk).Bytes
	}
	log.Thinning = layout.ThinningOf(cleaned)
	log.UnitStart = m.offsetAt(len(m.chunks) / unitChunks * unitChunks)
	return log
}

func (r replica) PauseCleaner(context.Context) func() {
	change := func(by int) { r.locked(func() { r.logs[r.stream].paused[r.id] += by }) }
	change(+1)
	return func() { change(-1) }
}

func (m *model) written() (all tables.Written) {
	for i := range m.chunks {
		all, _ = tables.AppendChunk(all, &m.chunks[i].Content)
	}
	return all
}

// checkRestore restores a table as of a time, and checks T1 and T2. It needs the lock, and returns the restored end.
func (c *site) checkRestore(i chunk.Incarnation, until chunk.Timestamp) chunk.Offset {
	c.t.Helper()
	m := c.logs[i]
	got, err := Restore(c.t.Context(), c.folderLocked(), i, until)
	if err == nil && got == nil {
		return 0
	}
	if err == nil {
		err = m.written().Check(got.Messages, uint64(got.First), uint64(got.Next))
	}
	if err != nil {
		c.t.Errorf("a restore of stream %d until %d: %v", i, until, err)
		return 0
	}
	due, _ := slices.BinarySearchFunc(m.chunks, until, func(c Chunk, t chunk.Timestamp) int { return cmp.Compare(c.Timestamp, t) })
	hasEveryMoment := !m.outruns && m.keep == 0 && m.start == 0 // retention may outrun the uploads
	if exact := got.Whole || hasEveryMoment && until <= got.Saved; exact && got.Next < m.offsetAt(due) {
		c.t.Errorf("T1: a restore of stream %d until %d ends at %d, and not at %d", i, until, got.Next, m.offsetAt(due))
	}
	return got.Next
}

// holders returns the objects that have a value.
func (c *site) holders(value []byte) []string {
	return slices.DeleteFunc(c.bucket.Keys(""), func(key string) bool {
		data, _ := c.bucket.Bytes(key)
		return !tables.Holds(data, value)
	})
}

// generations returns those of a stream that have parts in the bucket.
func (c *site) generations(i chunk.Incarnation) (list []catalog.Generation) {
	for _, key := range c.bucket.Keys(layout.PartsOf(i)) {
		if p, is := layout.ParsePart(key[17:]); is {
			list = append(list, p.Generation)
		}
	}
	return slices.Compact(list)
}
