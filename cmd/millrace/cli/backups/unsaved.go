package backups

import (
	"context"
	"regexp"
	"slices"
	"time"

	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/segstore/chunk"
)

// A cluster with local retention limits (tiered storage) drops a restored message from its disks once its
// own bucket has it. So a stream may be larger than the disks, if the restore does not outrun the uploads.

const (
	// unsavedBytesMin exceeds the largest chunk plus the data that is still too little to be uploaded
	// as a file. With less, a restore would wait for an upload that never starts.
	unsavedBytesMin = 32 << 20
	// unsavedBytesMax keeps the uploads busy between two scans of the upload queue.
	unsavedBytesMax = 256 << 20
	// stepBytes is the precision with which sizes are remembered.
	stepBytes = 1 << 20
)

// step is a run of chunks.
type step struct {
	next   chunk.Offset
	newest chunk.Timestamp
	bytes  uint64 // of their data
}

type steps []step

func (list *steps) add(c *archive.Chunk) {
	if len(*list) == 0 || (*list)[len(*list)-1].bytes >= stepBytes {
		*list = append(*list, step{})
	}
	last := &(*list)[len(*list)-1]
	*last = step{c.Next(), c.Timestamp, last.bytes + uint64(len(c.Data))}
}

func (list steps) bytes() (sum uint64) {
	for _, s := range list {
		sum += s.bytes
	}
	return sum
}

// onDisk returns the most bytes that a replica needs, and how many of them may be unsaved. The
// latter is 0 unless every node has a local limit for the stream, since any of them may lead it.
func (n *streamNeeds) onDisk(name string, spaces []backup.FreeSpace, now time.Time) (bytes, unsavedMax uint64) {
	var kept uint64
	for _, r := range spaces {
		if !r.Known {
			continue
		}
		if r.Local == nil || n.staysOnDisk {
			return n.bytes, 0
		}
		if saved, _ := regexp.MatchString(r.Local.Streams, name); !saved {
			return n.bytes, 0
		}
		own := n.bytes
		if r.Local.MaxBytes > 0 {
			own = min(own, uint64(r.Local.MaxBytes))
		}
		if r.Local.MaxAgeMillis > 0 && !n.compact {
			oldest := chunk.Timestamp(now.UnixMilli() - r.Local.MaxAgeMillis)
			own = min(own, slices.DeleteFunc(slices.Clone(n.steps), func(s step) bool { return s.newest < oldest }).bytes())
		}
		kept = max(kept, own)
		unsavedMax = min(max(kept, unsavedBytesMin), unsavedBytesMax)
	}
	if unsavedMax == 0 {
		return n.bytes, 0
	}
	// Retention deletes whole segments, and keeps the newest.
	return min(n.bytes, max(kept, unsavedMax)+2*n.segmentBytes+streamOverheadBytes), unsavedMax
}

// awaitSaved returns when few enough of the sent chunks are unsaved. It forgets the saved ones.
func (j *importJob) awaitSaved(ctx context.Context, s *session, sent *steps) error {
	if j.unsavedMax == 0 {
		*sent = nil
	}
	for advanced := time.Now(); sent.bytes() > j.unsavedMax; {
		stream, err := s.lookUp(ctx, j.vhost, j.name)
		if err != nil {
			return err
		}
		if stream == nil || stream.Incarnation != j.stream.Incarnation {
			return terminal.Fail(terminal.NotFound, "it was deleted meanwhile")
		}
		before := len(*sent)
		*sent = slices.DeleteFunc(*sent, func(s step) bool { return s.next <= stream.SavedNext })
		if len(*sent) < before {
			advanced = time.Now()
			continue
		}
		if time.Since(advanced) > s.Timeout {
			return terminal.Fail(terminal.Unreachable, "the cluster does not upload it to its own bucket").
				Because("local retention caps what the disks keep, so the restore waits for the uploads").Suggest("millrace bucket status")
		}
		select {
		case <-time.After(retryPause / 4):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
