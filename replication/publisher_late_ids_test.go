package replication

import (
	"testing"

	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

func TestLatePublishers_countOnlyMessagesThatWereNeverStored(t *testing.T) {
	sparse := []uint64{10}
	for id := range uint64(10 * idGapsMax) {
		sparse = append(sparse, 12+2*id)
	}
	for name, c := range map[string]struct {
		sessions [][]uint64
		late     uint64
	}{
		"a resend in order":          {[][]uint64{{1, 2, 3}, {2, 3, 4}}, 0},
		"a resend of sparse ids":     {[][]uint64{{0, 3, 6, 0, 3}, {3, 6, 9}}, 0},
		"an overtaken resend":        {[][]uint64{{1, 2}, {5, 2, 3, 4, 6}}, 2},
		"two threads":                {[][]uint64{{2, 1, 4, 3}}, 2},
		"overtaken by many":          {[][]uint64{{4}, append(sparse, 4, 6, 8)}, 2},
		"a second run starts from 0": {[][]uint64{{0}, {0, 1}}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, vfstest.NewMem(), "/data")
			f.lead(1)
			for _, ids := range c.sessions {
				var messages []message
				for _, id := range ids {
					messages = append(messages, message{id: id, body: "m"})
				}
				p := f.declare("p")
				f.publish(p, messages...)
				p.Close()
			}
			var late uint64
			for _, n := range f.node.config.Notices.Current() {
				late += n.Text.(lateMessages).count
			}
			if late != c.late {
				t.Errorf("%d messages are reported, want %d", late, c.late)
			}
		})
	}
}
