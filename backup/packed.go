package backup

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/packed"
)

// A copy gets packed entries as they are stored, or not at all. Converting them for an older caller would seem to work.
// But the converted copy is several times larger and has the same max-length-bytes, so its retention would delete
// most of the messages after the restore or the switch has reported success.

// errPackedUnknown means that the next chunk has packed entries, and that the caller has not sent ?packed=true.
var errPackedUnknown = errors.New("the caller can't keep packed entries")

// refusePacked is the answer for errPackedUnknown. A standby shows only the first 200 characters of the message, so
// that has the remedy, and leaves the stream's name to the caller.
func refusePacked() admin.Reply {
	return refusal(http.StatusConflict, "old_caller", "",
		"the stream keeps Kafka's batches as they came, which only release 0.10 or later can copy; upgrade this command, or all nodes of the standby")
}

// CheckChunks returns an error unless the cluster may store chunks that come from outside. Readers trust a stored
// packed entry, so it decompresses and parses each.
//
// Errors: catalog.ErrOldMember, catalog.ErrBadArgument.
func CheckChunks(view *catalog.State, chunks []archive.Chunk) error {
	for i := range chunks {
		c := &chunks[i]
		if !c.Packed() {
			continue
		}
		if err := requirePacked(view); err != nil {
			return err
		}
		if err := packed.Check(&c.Content); err != nil {
			return fmt.Errorf("%w: the chunk at offset %d has a malformed Kafka batch: %w", catalog.ErrBadArgument, c.BaseOffset, err)
		}
	}
	return nil
}

func requirePacked(view *catalog.State) error {
	if err := view.Requires(catalog.Release010); err != nil {
		return fmt.Errorf("the stream keeps Kafka's batches as they came: %w", err)
	}
	return nil
}
