package backups

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/bucket/restoring"
)

func TestMayLack_namesHalt(t *testing.T) {
	t.Parallel()
	stream := bucketStream{Plan: &restoring.Plan{Saved: 1000}}
	if got := stream.mayLack(new(archive.Contents)); got != "" {
		t.Errorf("a saved stream may lack %q", got)
	}
	stream.Halt = "the logs differ"
	if got := stream.mayLack(new(archive.Contents)); !strings.Contains(got, "after 1970-01-01T00:00:01.000Z (the logs differ)") {
		t.Errorf("a halted stream may lack %q", got)
	}
}
