package replication

import (
	"time"

	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/plan"
	"github.com/millrace/millrace/tracking"
)

// Settings configure how a stream is stored. Zero fields take their defaults.
type Settings struct {
	// Log sets the sizes of segments and the caps of tracking.
	Log segstore.Config
	// RetainBytes bounds the user bytes that are kept, RetainAge their age; zero
	// is no bound.
	RetainBytes int64
	RetainAge   time.Duration
	// Trim names messages that retention deletes whatever those bounds are.
	Trim plan.Trim
	// FilterLength is the size in bytes of a chunk's filter, if entries have
	// filter values; 16 by default.
	FilterLength int
	// Pacing paces the writing of stored offsets.
	Pacing tracking.Pacing
	// Grace is how long a stored offset is kept after retention has deleted its message.
	// The default is 24 h. A negative value means no grace.
	Grace time.Duration
}

func (s *Settings) grace() int64 {
	switch {
	case s.Grace == 0:
		return tracking.GraceDefault
	case s.Grace < 0:
		return 0
	}
	return s.Grace.Milliseconds()
}

func (s *Settings) offsetsMax() int {
	if s.Log.Caps.Offsets > 0 {
		return s.Log.Caps.Offsets
	}
	return tracking.OffsetsMaxDefault
}

func (s *Settings) retains() bool { return s.RetainBytes > 0 || s.RetainAge > 0 || s.Trim.Before > 0 }

// configure applies new settings inside a turn.
func (r *Replica) configure(s Settings) {
	r.core.stream.Settings = s
	r.retention.limited.Store(s.retains())
	r.assembly.assembler.filterLength = s.FilterLength
	if r.core.run != nil {
		r.core.run.log.Configure(s.Log)
	}
	r.retention.request()
}
