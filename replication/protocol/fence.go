package protocol

import "github.com/millrace/millrace/segstore/chunk"

// fenced handles a fence, the first step of an election: the replica promises to refuse all
// lower epochs. It reports the end of its log once the promise is synced.
func (r *Replica) fenced(in *Input, out []Output) []Output {
	e := in.Epoch
	switch {
	case e < r.journal.Promise:
		return append(out, Output{Kind: OutRefuse, ID: in.ID, Reason: ReasonPromised, Epoch: r.journal.Promise})
	case r.role == Leading && r.leader.epoch == e:
		return append(out, Output{Kind: OutRefuse, ID: in.ID, Reason: ReasonLeads, Epoch: e})
	}
	if r.fence.open && r.fence.id != in.ID {
		out = append(out, Output{Kind: OutRefuse, ID: r.fence.id, Reason: ReasonPromised, Epoch: e})
	}
	r.fence = fence{true, e, in.ID}
	if e > r.journal.Promise {
		out = r.promise(e, r.stepDown(out))
		out = r.follower.leave(ReasonPromised, out)
	}
	return r.report(out)
}

// report answers the open fence once the promise is synced and no truncation is running.
func (r *Replica) report(out []Output) []Output {
	if !r.fence.open || r.busy || r.synced.Promise < r.fence.epoch {
		return out
	}
	r.fence.open = false
	r.reported = r.Describe()
	r.reported.Epoch = r.fence.epoch
	rep := r.reported
	return append(out, Output{Kind: OutReport, ID: r.fence.id, Epoch: rep.Epoch, Report: &rep})
}

// Describe returns what the replica would report now. It promises nothing, so it has no epoch.
func (r *Replica) Describe() Report {
	return Report{
		Stream: r.stream, Node: r.self, Run: r.run, Registration: r.journal.Registration,
		Tail: r.tailOf(r.reach()), Commit: r.commit, LogStart: r.start.LSN,
		NonVoting: r.journal.NonVoting, Damaged: r.journal.Mark != chunk.Tail{}, Mark: r.journal.Mark,
	}
}

// assigned makes this replica the leader if its report is still true (rule A5 in
// replication/PROTOCOL.md).
func (r *Replica) assigned(now Tick, in *Input, out []Output) []Output {
	a := in.Assignment
	if why := r.startCheck(a); why != 0 {
		if why == ReasonLeads {
			why, out = r.leader.reassigned(out)
		}
		return append(out, Output{Kind: OutRefuse, ID: in.ID, Reason: why, Epoch: r.journal.Promise})
	}
	if f := &r.follower; f.epoch == a.Epoch && f.leader != "" {
		return r.stop(ReasonTwoLeaders, out)
	}
	if !in.Known {
		return r.stop(ReasonTrackingUnknown, out)
	}
	if r.journal.NonVoting { // an elected sole voter counts again
		m, _ := a.Replicas.Find(r.self)
		r.journal.NonVoting = false
		r.journal.Registration = m.Registration
		out = r.persist(out)
	}
	r.reported = Report{}
	r.config = a.Replicas
	r.role = Leading
	var left Inheritance
	if in.Inheritance != nil {
		left = *in.Inheritance
	}
	return r.roleStep(now, in, r.leader.begin(now, a, left, out))
}

// startCheck returns why the replica must not lead as assigned, or 0.
//
// The coordinator chose this replica because its report showed the highest durable tail in a
// majority, which proves that it had every committed chunk. But the assignment comes later, and may
// come twice. Meanwhile the replica may have restarted, found damage or joined a later election. So
// it leads only if the report still describes it. A refusal costs no more than another election.
func (r *Replica) startCheck(a *Assignment) Reason {
	switch {
	// The assignment is for another stream, perhaps a deleted one of this name, or another node.
	case a.Stream != r.stream:
		return ReasonStream
	case a.Node != r.self:
		return ReasonOtherRun

	// A later election has begun, and relies on this replica's promise.
	case a.Epoch < r.journal.Promise:
		return ReasonPromised

	// A new coordinator repeats the assignment, and takes this answer for success. The case must
	// precede those below: a leader has used up its report, so they would answer ReasonNoReport
	// and cause a needless election.
	case r.role == Leading:
		return ReasonLeads

	// A truncation or a reset is changing the log.
	case r.busy:
		return ReasonBusy

	// An epoch never resumes. If its leader had lost chunks, it would write others under the same
	// epoch and LSN, and replicas could not tell them apart. The next case is not enough, because a
	// repeated fence makes a former leader report for its own epoch again.
	case r.table.Last() >= a.Epoch: // it has led this epoch before
		return ReasonNoReport

	// A report holds only for its run, the replica's life between two starts, because a restart may
	// find less on disk. Damage withdraws it too. The replica may have reported again after a
	// restart, so the run that won must also be this one.
	case r.reported.Epoch != a.Epoch:
		return ReasonNoReport
	case a.Run != r.run:
		return ReasonOtherRun

	// The election counted its majority in a configuration that has since been replaced.
	case a.Replicas.Version < r.config.Version:
		return ReasonStaleConfig

	// A mark says how far the log was durable before it was damaged. Such a log may lack committed
	// chunks, and only an operator may give those up (A9). A non-voting replica may lack some too,
	// until a leader has refilled it. A sole voter without a mark leads all the same, because there
	// is no other voter that could lead and refill it (A7).
	case r.journal.Mark != chunk.Tail{}, r.journal.NonVoting && a.Replicas.Voters() != 1:
		return ReasonNonVoting

	// This is a safety net, in case the log has lost chunks in a way that no case above catches.
	case r.tailOf(r.durable).Compare(r.reported.Tail) < 0:
		return ReasonLostTail
	}
	return 0
}

// configured records a newer configuration. If that lets the replica's current registration count,
// the replica is no longer non-voting. An older registration of the same node does not clear it
// (D2). A registration numbers the replica's entry in the metadata, and rises each time that it
// loses data.
func (r *Replica) configured(c *Configuration, out []Output) []Output {
	if c.Version < r.config.Version {
		return out
	}
	r.config = *c
	m, ok := c.Find(r.self)
	switch {
	case !ok:
	case r.journal.Registration == Unregistered:
		r.spent = max(r.spent, m.Registration)
		out = r.askRegistration(out)
	case r.journal.NonVoting && m.Counts() && m.Registration == r.journal.Registration:
		r.journal.NonVoting = false
		r.journal.Mark = chunk.Tail{}
		out = r.persist(out)
	}
	return out
}

// askRegistration asks the metadata to replace the registration under which the replica lost data.
// The request names the old registration, so a repeat changes nothing. A restarted replica learns
// that number from its first configuration, and sends no request until then.
func (r *Replica) askRegistration(out []Output) []Output {
	if r.config.Members == nil {
		return out
	}
	return append(out, Output{Kind: OutPropose, Proposal: Proposal{
		Kind: ProposeRegister, Node: r.self, Epoch: r.journal.Promise, Config: r.config.Version, Registration: r.spent}})
}

// fresh reports whether the replica has never had the given registration, so that no leader
// can have declared it caught up under that one (D1).
func (r *Replica) fresh(as Registration) bool {
	if r.journal.Registration == Unregistered {
		return r.config.Members != nil && as > r.spent
	}
	return as > r.journal.Registration
}

// registered records a fresh registration. The replica may have forgotten earlier promises,
// so it first promises the metadata's current epoch (D1).
func (r *Replica) registered(in *Input, out []Output) []Output {
	if !r.fresh(in.Registration) {
		return out
	}
	r.journal.Registration = in.Registration
	r.journal.NonVoting = true
	if in.Epoch > r.journal.Promise {
		r.journal.Promise = in.Epoch
		out = r.follower.leave(ReasonPromised, r.stepDown(out))
	}
	return r.persist(out)
}

// damaged marks the replica as non-voting and asks for a new registration.
func (r *Replica) damaged(mark chunk.Tail, out []Output) []Output {
	out = r.follower.leave(ReasonNonVoting, r.stepDown(out))
	r.setNonVoting(mark)
	return r.askRegistration(r.persist(out))
}

func (r *Replica) setNonVoting(mark chunk.Tail) {
	if r.journal.Registration != Unregistered {
		r.spent = max(r.spent, r.journal.Registration)
	}
	r.journal.NonVoting = true
	r.journal.Registration = Unregistered
	if mark.Compare(r.journal.Mark) > 0 {
		r.journal.Mark = mark
	}
	r.reported = Report{}
}
