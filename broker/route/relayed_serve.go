package route

import (
	"errors"
	"time"

	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// This file answers the reads of other nodes' ConsumerLogs, which fetch chunks for the consumers connected there.

// Read serves another node's request for committed chunks, without blocking. It calls answer once, from any
// goroutine. The body is the block's Data. answer must retain the block if it needs that afterwards.
func (s *Server) Read(node string, body []byte, answer func(Status, *segstore.Chunk)) {
	q, err := decodeRead(body)
	if err == nil && s.router.context.Err() != nil {
		err = replication.ErrClosed
	}
	var predecessor readEnd
	end := make(readEnd, 1)
	if err == nil && q.id != 0 {
		predecessor = s.subscribers.find(node).chain(&q, end)
	}
	refuse := func(status Status, _ []byte) {
		defer close(end)
		empty := segstore.NewBlock(0)
		defer empty.Release()
		answer(status, empty)
	}
	s.asReplica(q.stream, err, refuse, func(replica Replica) {
		if next, ok := predecessor.await(); ok {
			q.offset = next
		} else if q.after != 0 {
			refuse(statusOf(errNoPredecessor), nil)
			return
		}
		block := segstore.NewBlock(q.bytes)
		defer block.Release()
		n, next, err := s.read(node, replica, &q, block.Data)
		if errors.Is(err, segstore.ErrClosed) { // a parked Reader may be of a log that was opened again
			n, next, err = s.read(node, replica, &q, block.Data)
		}
		if err != nil {
			refuse(statusOf(err), nil)
			return
		}
		block.Data = block.Data[:n]
		answer(statusDone, block)
		if n > answerHead {
			end <- next
		}
		close(end)
	})
}

var errNoPredecessor = errors.New("the read continues one that has brought no chunks")

// read fills an answer. It returns its length, and where the next read begins.
func (s *Server) read(node string, replica Replica, q *readRequest, answer []byte) (n int, next chunk.Offset, err error) {
	subscriber := s.subscribers.find(node)
	commit, end := replica.Committed()
	// A stale replica serves only a node that has chosen it as its last resort. To the others it lags.
	serves := replica.Readiness() == replication.Ready || subscriber.follows(q.stream)
	switch {
	case q.offset < end && q.floor <= end && serves:
	case q.wantsPart:
		return 0, 0, errNoSuchPart
	default: // Attach would move the start back to the replica's end
		putAnswerHead(answer, q.offset, 0)
		return answerHead, q.offset, nil
	}
	reader := subscriber.unpark(q.stream, q.offset)
	if reader == nil {
		if reader, err = newSourceReader(replica, q.offset); err != nil {
			return 0, 0, err
		}
	}
	next = q.offset
	if q.wantsPart {
		n = len(answer)
		err = readPartOf(reader, commit, q.position, answer)
	} else {
		n, next, err = readChunks(reader, commit, q.offset, answer)
	}
	reader.Rest()
	if err == nil {
		subscriber.park(q.stream, next, reader)
	} else if errors.Is(err, errFetching) {
		subscriber.park(q.stream, q.offset, reader)
	}
	return n, next, err
}

// readChunks fills an answer with whole chunks that follow each other. It returns the answer's length,
// and the offset at which the Reader stands.
func readChunks(reader *sourceReader, commit chunk.LSN, from chunk.Offset, answer []byte) (n int, next chunk.Offset, err error) {
	n = answerHead
	next = from
	tooLarge := 0
	for previous := 0; n+previous <= len(answer); { // the next chunk is probably like the last one
		v, ok, err := reader.await(commit)
		if err != nil && n == answerHead {
			return 0, 0, err
		}
		if !ok {
			if n == answerHead {
				next = max(next, reader.Offset()) // retention has deleted the rest
			}
			break
		}
		h := v.Header
		if n+h.Length() > len(answer) || n > answerHead && h.Start() != next {
			v.Release()
			reader.Unread(&h)
			if n == answerHead {
				tooLarge = h.Length()
			}
			break
		}
		err = v.CopyTo(answer[n:][:h.Length()], 0)
		v.Release()
		if err != nil {
			return 0, 0, err
		}
		previous = h.Length()
		n += previous
		next = h.Next()
	}
	putAnswerHead(answer, next, tooLarge)
	return n, next, nil
}

var errNoSuchPart = errors.New("no chunk has that part")

// readPartOf fills an answer with a part of the Reader's next chunk, and leaves the Reader before that.
func readPartOf(reader *sourceReader, commit chunk.LSN, position int, answer []byte) error {
	v, ok, err := reader.await(commit)
	if !ok {
		return errors.Join(err, errNoSuchPart)
	}
	defer v.Release()
	reader.Unread(&v.Header)
	if position+len(answer) > v.Header.Length() {
		return errNoSuchPart
	}
	return v.CopyTo(answer, position)
}

// sourceReader reads for another node. It has a Wake callback, so that its replay is paced like a
// local one, and recycles its own part of the page cache.
type sourceReader struct {
	*segstore.Reader
	woken chan struct{}
}

func newSourceReader(replica Replica, from chunk.Offset) (*sourceReader, error) {
	reader, err := replica.Attach(segstore.Spec{Kind: segstore.AtOffset, Offset: from})
	if err != nil {
		return nil, err
	}
	reader.KeepPacked() // the other node converts, if its consumer needs that
	woken := make(chan struct{}, 1)
	reader.Wake = func() { wait.Signal(woken) }
	return &sourceReader{reader, woken}, nil
}

// bucketWait is how long a read waits for tiered storage. The other node can have only a few reads in
// flight, and those at the tail must not wait for long.
const bucketWait = 100 * time.Millisecond

// await is Next, and waits until the chunk is ready. It returns errFetching if the bucket takes longer.
func (r *sourceReader) await(commit chunk.LSN) (segstore.View, bool, error) {
	for {
		if v, ok, err := r.Next(commit); !errors.Is(err, segstore.ErrNotReady) {
			return v, ok, err
		}
		var late <-chan time.Time
		if r.InHistory() {
			late = time.After(bucketWait)
		}
		select {
		case <-r.woken:
		case <-late:
			return segstore.View{}, false, errFetching
		}
	}
}
