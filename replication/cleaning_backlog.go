package replication

import "github.com/millrace/millrace/segstore/plan"

// Backlog returns what the replica's cleaner has yet to do. It waits neither for the replica nor for the disk.
func (r *Replica) Backlog() plan.Backlog {
	if log := r.log.Load(); log != nil {
		return log.Cleaner.Backlog()
	}
	return plan.Backlog{}
}
