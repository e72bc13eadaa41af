package protocol

// tell sends a changed commit or log start to the followers (rule B5 in
// replication/PROTOCOL.md).
func (l *Leader) tell(now Tick, out []Output) []Output {
	for i := range l.peers {
		p := &l.peers[i]
		if p.phase != phaseStreaming {
			continue
		}
		if newStart := p.startSent < l.start.LSN; newStart || p.commitSent < l.commit && !l.commitMayWait(p, now) {
			out = l.sendCommit(p, now, out)
			out[len(out)-1].Unhurried = !newStart && p.noReaders && !l.busy()
		}
	}
	return out
}

// commitMayWait reports whether the follower can learn the commit from the next chunk (B8).
// That saves a write here, and a read and a wake-up there. It pays only on a busy stream:
// otherwise no chunk comes in time, and the timer is an extra cost.
func (l *Leader) commitMayWait(p *Progress, now Tick) bool {
	return p.noReaders && l.busy() && now < p.commitDue(l.limits.CommitDelay)
}

func (l *Leader) busy() bool { return l.streak.length() >= l.limits.CommitDelay }

// commitDue returns when a commit that waits must be sent.
func (p *Progress) commitDue(delay Tick) Tick { return p.commitAt + delay }

func (l *Leader) sendCommit(p *Progress, now Tick, out []Output) []Output {
	p.commitSent = l.commit
	p.commitAt = now
	p.startSent = l.start.LSN
	return l.post(p, Message{Kind: MsgCommit, Commit: l.commit, Start: LogStart{LSN: l.start.LSN}}, out)
}

// streak is the latest period in which the commit advanced without a pause.
type streak struct{ first, last Tick }

// extend records an advance. After a pause it begins a new streak.
func (s *streak) extend(now, pause Tick) {
	if now-s.last >= pause {
		s.first = now
	}
	s.last = now
}

func (s *streak) length() Tick { return s.last - s.first }
