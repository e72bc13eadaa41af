package kafka

import (
	"cmp"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/recordtime"
)

// search returns the first record of a range whose timestamp, as Fetch shows it, reaches a time.
//
// While a node of the previous release runs, all nodes search by the time of storing, as that one does. An error would
// stop consumers that start at a time, and answers that depend on the leader would change from one call to the next.
func search(c *broker.Client, leader *route.Target, q segstore.TimeQuery) (_ recordtime.Record, found bool, _ error) {
	upgrading := c.Directory().View().Agreed() < catalog.Release011
	if upgrading || leader.Stream.Kafka.UsesAppendTime() {
		return searchByStoring(c, leader, q)
	}
	return leader.FindTime(q)
}

func searchByStoring(c *broker.Client, leader *route.Target, q segstore.TimeQuery) (none recordtime.Record, found bool, _ error) {
	if q.Time == segstore.AtHighestTime && q.From < q.Until { // the times of storing never fall
		last, err := readHeader(c, leader.Stream, q.Until-1)
		if err != nil {
			return none, false, err
		}
		q.Time = last.Timestamp
	}
	offset, err := leader.Resolve(segstore.Spec{Kind: segstore.AtTimestamp, Timestamp: q.Time})
	if offset = max(offset, q.From); err != nil || offset >= q.Until {
		return none, false, err
	}
	for {
		var first recordtime.Record
		err := readChunk(c, leader.Stream, offset, func(v *segstore.View) {
			h := &v.Header
			first.Offset = max(offset, h.BaseOffset)
			found = true
			if h.Thin.Removed > 0 {
				first, found = new(recordtime.Reader).Find(new(chunk.ContentOf(h, v.Head, v.Data)), offset, recordtime.None)
			}
			first.Time = h.Timestamp
			offset = h.Next()
		})
		if found || err != nil {
			return first, found, err
		}
	}
}

// readHeader returns the header of the first chunk with records from an offset on.
func readHeader(c *broker.Client, stream *catalog.Stream, offset chunk.Offset) (header chunk.Header, _ error) {
	err := readChunk(c, stream, offset, func(v *segstore.View) { header = v.Header })
	return header, err
}

// readChunk shows that chunk to use.
func readChunk(c *broker.Client, stream *catalog.Stream, offset chunk.Offset, use func(*segstore.View)) error {
	consumerLog, err := c.Streams().OpenConsumerLog(stream.Name)
	if err != nil {
		return err
	}
	defer consumerLog.Release()
	commit, end := consumerLog.Committed()
	if offset >= end {
		return route.ErrUnavailable // this node's replica lags
	}
	chunks, err := consumerLog.Attach(segstore.Spec{Kind: segstore.AtOffset, Offset: offset})
	if err != nil {
		return err
	}
	defer chunks.Close()
	ctx, cancel := c.RequestContext()
	defer cancel()
	chunks.Done = ctx.Done()
	chunks.KeepPacked()
	chunks.VerifyAll()
	view, ok, err := chunks.Next(commit)
	if !ok {
		return cmp.Or(err, route.ErrUnavailable)
	}
	defer view.Release()
	use(&view)
	return nil
}
