package disks

// Reading is what a node has measured of its disk since the last Reading.
type Reading struct {
	WaitingMS int64 // the age of the oldest write or sync that has not ended
	Synced    bool  // a sync has ended
	FastestMS int64 // the time of the fastest such sync
}

const (
	// ReadEveryMS is how often a Judge needs a Reading.
	ReadEveryMS = 100
	// SlowSyncMS is a hundred times the sync of a solid-state disk, and ten times that of a
	// spinning one.
	SlowSyncMS = 200

	// The other times follow from Judge.StallAfterMS. An idle disk is probed after a third of it,
	// and is Late after another sixth. So gossip has the other half to tell of a hang before any
	// node that hung at the same moment is Stalled.
	probeDivisor = 3
	lateDivisor  = 6
	// A disk is Slow after this many times StallAfterMS, which outlasts a burst of load.
	slowFactor = 3
	// A disk is Recovering for probationFirst times StallAfterMS. That doubles up to probationMost
	// with each stall that comes within relapseFactor times StallAfterMS of the last one's end.
	probationFirst = 2
	probationMost  = 8
	relapseFactor  = 20
)

// Judge decides from Readings whether a disk is Slow, Late, Stalled or Recovering (G1). All times
// are milliseconds on one monotonic clock that starts at 0.
type Judge struct {
	// StallAfterMS is the wait that makes a disk Stalled. Set it before the first call.
	StallAfterMS int64

	readAt   int64 // the last Reading
	syncedAt int64 // the last Reading with a sync
	waited   int64 // the part of Reading.WaitingMS during which this process ran

	// nearlyStalled: the last sync took over half of StallAfterMS. The disk stays Late until a faster one. Otherwise it
	// would look sound between two syncs, and a node whose disk is only a little slower would withdraw.
	nearlyStalled bool

	stalled    bool
	answeredAt int64 // when the last stall ended
	probation  int64 // how long the disk is Recovering after a stall; 0 before the first stall
	trustedAt  int64 // when the probation ends

	slow     bool
	agreedAt int64 // the last sync that agreed with slow
}

// Observe takes the next Reading and returns the disk's State.
func (j *Judge) Observe(now int64, r Reading) State {
	if r.Synced {
		j.nearlyStalled = min(r.FastestMS, j.waited) > j.StallAfterMS/2
	}
	// A process that was paused finds old writes when it continues. That is not the disk's fault,
	// so a gap between two Readings counts only in part.
	gap := now - j.readAt
	counted := min(gap, j.StallAfterMS/probeDivisor)
	j.waited = min(r.WaitingMS, j.waited+counted)
	j.readAt = now
	j.agreedAt += gap - counted
	if r.Synced {
		j.judgeSpeed(now, r.FastestMS >= SlowSyncMS)
		j.syncedAt = now
	}
	j.judgeStall(now, r)
	switch {
	case j.stalled:
		return Stalled
	case now < j.trustedAt:
		// Disks that stalled together must not see each other working while one is still Stalled.
		return Recovering | when(j.late() || now < j.answeredAt+j.StallAfterMS, Late)
	}
	return when(j.late(), Late) | when(j.slow, Slow)
}

func (j *Judge) late() bool { return j.nearlyStalled || j.waited >= j.StallAfterMS/lateDivisor }

func (j *Judge) judgeStall(now int64, r Reading) {
	switch {
	case j.waited >= j.StallAfterMS:
		if !j.stalled {
			j.stalled = true
			j.probation = j.nextProbation(now)
		}
	case j.stalled:
		if r.Synced && r.FastestMS < j.StallAfterMS {
			j.stalled = false
			j.answeredAt = now
			j.trustedAt = now + j.probation
			j.agreedAt = now
		}
	case now < j.trustedAt && j.waited >= j.StallAfterMS/2: // half a stall is not answering well
		j.trustedAt = now + j.probation
	}
}

func (j *Judge) nextProbation(now int64) int64 {
	if j.probation == 0 || now > j.answeredAt+relapseFactor*j.StallAfterMS {
		return probationFirst * j.StallAfterMS
	}
	return min(2*j.probation, probationMost*j.StallAfterMS)
}

// judgeSpeed switches between slow and not slow only when every sync has contradicted the current state
// for a while.
func (j *Judge) judgeSpeed(now int64, slow bool) {
	if slow == j.slow || now-j.agreedAt >= slowFactor*j.StallAfterMS && !j.stalled {
		j.slow = slow
		j.agreedAt = now
	}
}

// WantsProbe tells whether the node should write and sync something only to see the disk answer.
func (j *Judge) WantsProbe() bool {
	return j.stalled || j.readAt-j.syncedAt >= j.StallAfterMS/probeDivisor
}

func when(holds bool, s State) State {
	if holds {
		return s
	}
	return Sound
}
