// Package faults causes the faults of a torture run.
//
// An Injector starts real nodes and works in rounds. A round causes one or two faults, holds them
// for some seconds, repairs them, and waits until every replica has caught up. kinds.go lists the
// faults. The package records them in the history, and judges nothing.
//
// Only a minority of the nodes ever has a damaged, lying or emptied disk, and such a fault has a
// round of its own. More damage can destroy committed messages, and no broker can prevent that.
//
// One goroutine does all of this. The package needs Linux.
package faults
