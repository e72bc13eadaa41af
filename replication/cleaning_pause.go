package replication

// PauseCleaning drops the running round of the replica's cleaner, and answers once no further one can begin. Call resume
// once, from any goroutine. The pause also ends when the replica reopens its log.
//
// Errors: ErrUnavailable, ErrClosed.
func (r *Replica) PauseCleaning(answer func(resume func(), err error)) {
	r.inbox.call(func(err error) {
		if err == nil && r.core.run == nil {
			err = ErrUnavailable
		}
		if err != nil {
			answer(nil, err)
			return
		}
		resume := r.core.run.log.Cleaner.Pause()
		answer(func() { r.inbox.do(resume) }, nil)
	})
}
