package plan

import (
	"bytes"
	"testing"

	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/segstore/chunk"
)

// The interrupted export of stream 1 has the message at offset 5.
func TestMayContinue(t *testing.T) {
	var file bytes.Buffer
	message := chunk.Content{BaseOffset: 5, Timestamp: 1, Entries: 1, Records: 1, Data: []byte{0, 0, 0, 1, 'x'}}
	if err := archive.NewWriter(&file, archive.Version1, 1, 5).Add(&archive.Chunk{Content: message}); err != nil {
		t.Fatal(err)
	}
	prefix := archive.ReadPrefix(&file)
	for _, row := range []struct {
		name        string
		stream      backup.Stream
		first, next chunk.Offset
		configs     map[string]string
		want        bool
	}{
		{name: "nothing has changed", stream: backup.Stream{Incarnation: 1}, first: 5, next: 6, want: true},
		{name: "retention has passed it", stream: backup.Stream{Incarnation: 1}, first: 8, next: 9, want: true},
		{name: "a trim has passed it", stream: backup.Stream{Incarnation: 1, TrimmedBefore: 8}, first: 8, next: 9},
		{name: "another incarnation", stream: backup.Stream{Incarnation: 2}, first: 5, next: 9},
		{name: "the stream is shorter", stream: backup.Stream{Incarnation: 1}, first: 5, next: 5},
		{name: "an accepted loss", stream: backup.Stream{Incarnation: 1, Lost: chunk.Holes{{From: 6, To: 7}}}, first: 5, next: 9},
		{name: "a deadline for erasure", stream: backup.Stream{Incarnation: 1}, first: 5, next: 9, configs: map[string]string{"max.compaction.lag.ms": "60000"}},
	} {
		now := &archive.Description{Extent: archive.Extent{First: row.first, Next: row.next}, Cleaned: true, KafkaConfigs: row.configs}
		if got := MayContinue(&row.stream, now, prefix); got != row.want {
			t.Errorf("%s: got %v", row.name, got)
		}
	}
}

func TestVersionOf(t *testing.T) {
	for text, want := range map[string]archive.Version{
		`{"users": [{"name": "ada", "tags": ["administrator"]}]}`:                                 archive.Version1,
		`{"users": [{"name": "ada", "tags": ["impersonator"]}]}`:                                  archive.Version2,
		`{"exchanges": [{"vhost": "/", "name": "x", "type": "topic"}]}`:                           archive.Version2,
		`{"topic_permissions": [{"user": "ada", "vhost": "/", "exchange": "x"}]}`:                 archive.Version3,
		`{"permissions": [{"user": "ada", "vhost": "/", "write": "^orders$", "groups": "^own"}]}`: archive.Version5,
	} {
		if got := VersionOf(parse(t, text)); got != want {
			t.Errorf("%s: got %v, want %v", text, got, want)
		}
	}
}
