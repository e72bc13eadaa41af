package mirror

import (
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

// An empty stream of RabbitMQ does not tell where it will begin, so its mirror waits at offset 0.
func TestTail_waitsForTheInitialOffset(t *testing.T) {
	for name, row := range map[string]struct {
		next, source chunk.Offset
		overtaken    bool
	}{
		"the first message":                   {source: 1000},
		"a source that ignores the argument":  {source: 0},
		"deleted messages":                    {source: 1001, overtaken: true},
		"deleted messages before that offset": {source: 999, overtaken: true},
		"a mirror that has messages":          {next: 5, source: 1000, overtaken: true},
	} {
		end := tail{next: row.next, initial: 1000}
		if err := end.begins(row.source); (err != nil) != row.overtaken {
			t.Errorf("%s: %v", name, err)
		}
	}
}
