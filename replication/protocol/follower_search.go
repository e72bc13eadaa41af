package protocol

// found handles one answer of the divergence search (rule C2 in replication/PROTOCOL.md).
// After the last one, it truncates the chunks that the leader does not have.
func (f *Follower) found(m *Message, out []Output) []Output {
	if f.phase != followSearching {
		return out
	}
	f.leaderStart = m.Start
	f.search.step(&f.table, m.Tail.Epoch, m.Tail.LSN)
	if !f.search.done {
		return f.post(Message{Kind: MsgFind, Tail: f.search.at}, out)
	}
	n := f.search.at.LSN
	switch {
	case n+1 < f.leaderStart.LSN:
		return f.startOver(out)
	case n < f.commit:
		f.stopReason = ReasonTruncateCommitted // committed chunks are never truncated (B6)
		return out
	case n < f.tail:
		f.phase = followTruncating
		f.busy = true
		return append(out, Output{Kind: OutTruncate, LSN: n})
	}
	return f.join(out)
}

// startOver resets the log, because it shares nothing with the leader's (C4).
func (f *Follower) startOver(out []Output) []Output {
	if f.commit >= f.leaderStart.LSN {
		f.stopReason = ReasonResetCommitted
		return out
	}
	f.phase = followTruncating
	f.busy = true
	f.resetTo = f.leaderStart
	return append(out, Output{Kind: OutReset, LSN: f.leaderStart.LSN, Start: f.leaderStart})
}

// truncationDone continues the session after the log was truncated or reset. If that session has
// ended meanwhile, a newer one may have been waiting for the truncation, and its hello is answered
// now.
func (f *Follower) truncationDone(out []Output) []Output {
	if f.phase == followTruncating {
		return f.join(out)
	}
	return f.promised(out)
}

// join ends the search and starts accepting chunks.
func (f *Follower) join(out []Output) []Output {
	f.phase = followStreaming
	f.first = true
	f.acked = 0
	out = f.post(Message{Kind: MsgJoined, LSN: f.tail}, out)
	out = f.sync(out)
	return f.ack(out)
}
