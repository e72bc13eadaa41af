package whole

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/client"
)

// These are the limits of docs/reference/limits.md. Only values above smallMetadataBytes count against a stream's share.
const (
	metadataBytesMax       = 4 << 10
	smallMetadataBytes     = 256
	sharedMetadataBytesMax = 1 << 20
)

// committer moves a group of its own in one partition, in each way that K4 must survive.
type committer struct {
	app *kafkaApp
	log *commitLog
	// former is the log from before a disaster, until the committer has seen what is left of it.
	former *commitLog
}

func (k *kafkaApp) newCommitter(p topicPartition) *committer {
	return &committer{app: k, log: newCommitLog(fmt.Sprintf("committer-%x", rand.Uint64()), p, noPosition)}
}

// startCommitters starts a rover for each of the first partitions. The first one soon stops committing, so that its
// last commit must outlast rolls, compactions and restarts.
func (k *kafkaApp) startCommitters() {
	for number := range int32(firstPartitions) {
		k.startRover("a committer", k.newCommitter(kafkaPartition(number)), number == 0)
	}
}

// next draws a position among the acknowledged records.
func (c *committer) next() groupPosition {
	p := groupPosition{offset: rand.Int64N(c.app.ledger.endOf(c.log.partition.number) + 1), metadata: anyMetadata()}
	switch last, earlier := c.log.recent(0), c.log.recent(rand.IntN(3)); {
	case earlier == noPosition:
	case rand.IntN(4) == 0: // a deposed leader may have just this one
		c.app.events.add("repeated commits", 1)
		return earlier
	case rand.IntN(3) == 0:
		c.app.events.add("commits of only metadata", 1)
		p.offset = last.offset
	}
	return p
}

// anyMetadata is empty or unique. It is rarely large, because the seeds roll a log after 512 bytes of offsets.
func anyMetadata() string {
	switch note := fmt.Sprintf("%x", rand.Uint32()); rand.IntN(32) {
	case 0:
		return note + strings.Repeat(".", smallMetadataBytes)
	case 1, 2, 3, 4, 5, 6:
		return ""
	default:
		return note
	}
}

func (c *committer) commit(ctx context.Context, node kmsg.Requestor) (acknowledged bool) {
	return c.log.commit(ctx, node, c.next())
}

// commitDuringFaults is a probe, so it keeps committing at a leader that is cut off. At other times it would only cost CPU time.
func (c *committer) commitDuringFaults(ctx context.Context, node kmsg.Requestor, _ partitionOffset) (acknowledged bool) {
	return !c.app.calm.since(time.Now()) && !c.app.rolling.Load() && c.commit(ctx, node)
}

func (c *committer) change(ctx context.Context, node kmsg.Requestor) bool {
	switch rand.IntN(8) {
	case 0:
		return c.commitTooMuch(ctx, node)
	case 1:
		return c.commit(ctx, node) && c.storeAsStreamClient(ctx)
	}
	return c.commit(ctx, node)
}

// commitTooMuch is no attempt, so K4 fails if any part of it is stored.
func (c *committer) commitTooMuch(ctx context.Context, node kmsg.Requestor) bool {
	p := c.next()
	p.metadata = string(letters(metadataBytesMax + 1))
	if commitPosition(ctx, node, c.log.group, c.log.partition, p) {
		c.app.fail("K4: a commit with %d bytes of metadata is acknowledged", len(p.metadata))
	}
	c.app.events.add("commits with too much metadata", 1)
	return true
}

// storeAsStreamClient moves the group on the stream port, which must clear its metadata.
func (c *committer) storeAsStreamClient(ctx context.Context) (arrived bool) {
	k := c.app
	stream := partitionName(kafkaTopic, int(c.log.partition.number))
	p := groupPosition{offset: 2 + rand.Int64N(max(k.ledger.endOf(c.log.partition.number)-1, 1))} // a stored 0 depends on the start
	if c.log.hasOffset(p.offset) {                                                                // the query could not tell the store from that commit
		return false
	}
	conn, err := client.DialLeader(ctx, k.config(context.Background(), kafkaMachine), stream)
	if err != nil {
		return false
	}
	defer conn.Abort()
	c.log.attempt(p)
	_ = conn.StoreOffset(c.log.group, stream, uint64(p.offset-1)) // the query fails too
	if stored, err := conn.QueryOffset(ctx, c.log.group, stream); err != nil || int64(stored) != p.offset-1 {
		return false
	}
	c.log.noteArrival()
	k.events.add("offsets moved by a stream client", 1)
	if rand.IntN(2) == 0 { // otherwise the next commit meets a pending offset
		time.Sleep(storeWindow + spreadTime)
	}
	return true
}

// check lets a disaster leave any offset, but metadata only with its own.
func (c *committer) check(ctx context.Context, node kmsg.Requestor) (answered bool) {
	if l := c.former; l != nil {
		got, answered := fetchPosition(ctx, node, l.group, l.partition)
		if !answered {
			return false
		}
		if got.metadata != "" && !l.has(got) {
			c.app.fail("K8: after a recovery, %s is at %v, which it has never committed", l.group, got)
		}
		c.former = nil
	}
	return c.app.checkCommit(ctx, node, c.log)
}

func (c *committer) startOver() {
	c.former = c.log
	c.log = c.app.newCommitter(c.log.partition).log
}
