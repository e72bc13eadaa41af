package admin

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/plan"
)

func TestOverdue(t *testing.T) {
	const now, hour chunk.Timestamp = 1_800_000_000_000, 3_600_000
	table := &catalog.Stream{VHost: "/", Name: "table-0", Kafka: catalog.KafkaConfigs{Cleanup: catalog.CleanupCompact}, Cleaning: true}
	restoring := *table
	restoring.Origin.ID = "a backup"
	tiered := *table
	tiered.Stored = catalog.Stored{Since: 1, Next: 9, Evicted: true}
	mirror := *table
	mirror.Mirror.Since = 1
	for name, row := range map[string]struct {
		stream      *catalog.Stream
		backlog     plan.Backlog
		level, says string
	}{
		"old, but not due":     {table, plan.Backlog{DirtySince: now - 100*hour}, "", ""},
		"due for a while":      {table, plan.Backlog{DueSince: now - hour + 1, Deadline: now}, "", ""},
		"due for an hour":      {table, plan.Backlog{DueSince: now - hour, Cause: "a segment is damaged"}, LevelAdvice, `"table-0" in "/" (a segment is damaged)`},
		"past the maximum lag": {table, plan.Backlog{DueSince: now - hour, Deadline: now - 1}, LevelWarning, "max.compaction.lag.ms"},
		"no unit has ended":    {table, plan.Backlog{Deadline: now - 1}, LevelWarning, "table-0"},
		"tiered":               {&tiered, plan.Backlog{DueSince: now - hour}, LevelAdvice, "only the bucket has"},
		"a mirror":             {&mirror, plan.Backlog{DueSince: now - hour, Cause: string(plan.WaitCopy)}, LevelAdvice, "no feed has confirmed"},
		"during a restore":     {&restoring, plan.Backlog{Deadline: now - 1}, "", ""},
	} {
		h := Health{Node: "n2"}
		h.addOverdue(row.stream, cleaningOf(row.stream, row.backlog, time.UnixMilli(int64(now))))
		var got []string
		for _, c := range nodeConditions {
			if text := c.text(&h); c.kind == "compaction_overdue" && text != "" {
				got = append(got, c.level)
				if !strings.Contains(text, row.says) {
					t.Errorf("%s: the text is %q", name, text)
				}
			}
		}
		if strings.Join(got, " ") != row.level {
			t.Errorf("%s: the levels are %q, want %q", name, got, row.level)
		}
	}
}
