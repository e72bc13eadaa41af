package replication

import (
	"fmt"
	"math"
	"time"

	"github.com/millrace/millrace/internal/disks"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/plan"
)

// cleaning starts the rounds of a compact topic's cleaner, on a leader and on a follower alike.
//
// A replica may lag behind the metadata while it still gets chunks. By its own settings, it could clean messages that were
// published after the topic had stopped being compact, or after a backup had taken its hold. So a round takes the steps of a
// deletion (retention_confirm.go): the replica first fixes the horizon, and then a majority of the metadata confirms the
// configs. No epoch is confirmed, because a round reads only committed chunks.
type cleaning struct {
	core   *core
	asking bool
}

// check runs whenever retention has checked the limits.
func (k *cleaning) check() {
	c := k.core
	if !c.healthy() {
		return
	}
	run := c.run
	permit := run.log.Cleaner.Check(k.conditions)
	if permit == nil || k.asking {
		return
	}
	k.asking = true
	c.currentSettings(func(current Settings, err error) {
		k.asking = false
		switch {
		case c.run != run:
		case err != nil:
			run.log.Cleaner.Refuse(fmt.Errorf("the metadata has not confirmed the topic's configs: %w", err))
		case current.Log.Cleaning.Allows(&permit.Config, permit.Horizon):
			run.log.Cleaner.Start(permit)
		}
	})
}

func (k *cleaning) conditions() plan.Conditions {
	c := k.core
	config := &c.stream.Settings.Log.Cleaning
	at := plan.Conditions{Now: c.node.time.Time(c.now)}
	olderThan := func(millis int64) chunk.Timestamp {
		age := durationOf(millis)
		now, known := c.node.time.TimeForAge(age, c.now)
		at.TimeUnknown = at.TimeUnknown || !known
		return now - chunk.Timestamp(age.Milliseconds())
	}
	at.LaggedUpTo = olderThan(config.LagMinMillis)
	at.ExpiredUpTo = olderThan(config.TombstoneMillis)
	disk, watched := c.node.Disk()
	at.LowDisk = watched && disk.Level != disks.LevelOK
	return at
}

// durationOf converts milliseconds, up to 146 years.
func durationOf(millis int64) time.Duration {
	return time.Duration(min(millis, math.MaxInt64/2/int64(time.Millisecond))) * time.Millisecond
}
