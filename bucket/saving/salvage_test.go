package saving

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
)

// TestSimulation_damagedLogs damages chunks that the bucket has, while requests fail and leaders change. The bucket
// must still get every message.
func TestSimulation_damagedLogs(t *testing.T) {
	t.Parallel()
	for seed := range *seeds / 4 {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := newSimulation(t, uint64(seed))
				s.create()
				s.create()
				s.owner.start()
				for range 30 {
					s.work(time.Duration(1+s.random.IntN(6)) * time.Second)
					s.damageLog()
				}
				s.calm()
				s.checkEnd()
			})
		})
	}
}

func (s *simulation) damageLog() {
	stream := s.pick()
	s.set(func() {
		s.faults = s.random.IntN(2) * 10
		if saved := stream.Stored.RestorePoint.Next; saved > 0 {
			m := s.owner.logs[stream.Incarnation]
			m.damaged = append(m.damaged, saved-1-min(saved-1, chunk.Offset(s.random.IntN(8))))
		}
	})
	if s.random.IntN(3) == 0 {
		s.owner.elect(stream.Incarnation, nodeIDs[s.random.IntN(3)])
	}
}

// Retention can reach the end of the newest restore point while only the uploads of parts succeed.
func TestNewLeader_acceptsARestorePointAtTheStreamsStart(t *testing.T) {
	scene(t, 0, func(t *testing.T, c *site, m *model) {
		c.locked(func() {
			c.noRestorePoints = true
			m.keep = 20
		})
		for range 20 {
			c.publish(m, 4200)
		}
		c.pass(15 * time.Second)
		if s := c.stored(1); s.Next != 80 || s.RestorePoint.Next != s.First {
			t.Fatalf("the restore point does not end at the stream's start: %+v", s)
		}

		c.elect(1, "n3")
		c.locked(func() { c.noRestorePoints = false })
		c.pass(30 * time.Second)
		if s := c.stored(1); s.Halt != "" || s.RestorePoint.Next != 80 {
			t.Errorf("the new leader does not save the stream: %+v", s)
		}
	})
}
