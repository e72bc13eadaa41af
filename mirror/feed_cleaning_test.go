package mirror

import (
	"errors"
	"strings"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// cleanedWith takes configs as name=value.
func cleanedWith(configs ...string) *catalog.Stream {
	values := map[string]string{"cleanup.policy": "compact"}
	for _, config := range configs {
		name, value, _ := strings.Cut(config, "=")
		values[name] = value
	}
	k, _ := catalog.NewKafkaConfigs(values)
	return catalog.Stream{Name: "table", Incarnation: 1, Cleaning: true}.WithKafka(k)
}

func TestCleaningFor(t *testing.T) {
	mirror := cleanedWith("min.compaction.lag.ms=5", "delete.retention.ms=5")
	mirror.Mirror = catalog.Mirror{Since: 1, CleanBefore: 10}
	replaced := *mirror
	replaced.Incarnation++
	for name, row := range map[string]struct {
		source    listedStream
		end, want chunk.Offset
	}{
		"the same configs":     {listedStream{Stream: *mirror}, 20, 20},
		"a source that cleans": {listedStream{Stream: *cleanedWith("delete.retention.ms=1")}, 20, 20},
		"an idle mirror":       {listedStream{Stream: *mirror}, 10, 0},
		"an unknown end":       {listedStream{Stream: *mirror}, 0, 0},
		"a chain":              {listedStream{Stream: *mirror, cleanBefore: new(chunk.Offset(15))}, 20, 15},
		"no longer compact":    {listedStream{Stream: *cleanedWith("cleanup.policy=delete")}, 20, 0},
		"a longer lag":         {listedStream{Stream: *cleanedWith("min.compaction.lag.ms=6", "delete.retention.ms=5")}, 20, 0},
		"longer tombstones":    {listedStream{Stream: *cleanedWith("delete.retention.ms=6")}, 20, 0},
		"another stream":       {listedStream{Stream: replaced}, 20, 0},
		"unreadable configs":   {listedStream{Stream: *mirror, err: errors.New("bad")}, 20, 0},
		"a deleted source":     {listedStream{}, 20, 0},
	} {
		commands := cleaningFor([]*catalog.Stream{mirror}, &sourceListing{streams: []listedStream{row.source}}, mirrorEnds{1: row.end})
		if len(commands) != int(min(row.want, 1)) || row.want > 0 && commands[0].Mirrors[0].Before != row.want {
			t.Errorf("%s: got %+v, want the offset %d", name, commands, row.want)
		}
	}
}

func TestKeepingMore_shortensNothing(t *testing.T) {
	mirror := cleanedWith("delete.retention.ms=9")
	source := cleanedWith("cleanup.policy=compact,delete", "retention.ms=1000", "min.compaction.lag.ms=7", "delete.retention.ms=1")
	want := cleanedWith("min.compaction.lag.ms=7", "delete.retention.ms=9").Kafka
	if got := keepingMore(mirror, source); got.Cleaning != nil || *got.Kafka != want {
		t.Errorf("after a longer lag: %+v", got)
	}
	if got := keepingMore(mirror, cleanedWith("cleanup.policy=delete", "retention.ms=1000")); *got.Cleaning || got.Kafka != nil {
		t.Errorf("after another policy: %+v", got)
	}
}
