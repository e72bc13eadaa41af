package backup

import (
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/tracking"
)

func TestStartsAsOffsets(t *testing.T) {
	type list = []archive.Offset
	start := archive.Offset{ConsumerName: tracking.StartName("c"), Offset: 4}
	abridged := archive.Offset{ConsumerName: tracking.StartName(strings.Repeat("c", tracking.ReferenceLengthMax)), Offset: 4}
	for name, c := range map[string]struct{ given, want list }{
		"a start alone":         {list{start}, list{{ConsumerName: "c", Offset: 4}}},
		"beside the client's 0": {list{start, {ConsumerName: "c"}}, list{{ConsumerName: "c", Offset: 4}}},
		"beside a real offset":  {list{start, {ConsumerName: "c", Offset: 2}}, list{{ConsumerName: "c", Offset: 2}}},
		"a 0 with metadata":     {list{start, {ConsumerName: "c", Metadata: "m"}}, list{{ConsumerName: "c", Offset: 4}}},
		"an abridged name":      {list{abridged}, list{abridged}},
	} {
		if got := startsAsOffsets(c.given); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
