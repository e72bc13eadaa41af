//go:build linux

package faults

import (
	"fmt"
	"net/http"
	"slices"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/goclient/torture/operator"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/history"
)

// Employ lets an operator of the given streams work during Run.
func (in *Injector) Employ(o *operator.Operator, streams []string) {
	in.operator = o
	in.operated = streams
}

// prepareOperator comes before a round. The loss of a disk must meet streams with enough replicas,
// so the operator restores them, and then waits until the damage is done. The removal of a
// node can end a deleted stream for good, so it keeps all its streams in such a round.
func (in *Injector) prepareOperator(first kind) {
	if in.operator == nil {
		return
	}
	in.operator.AllowDeletes(!first.has(removes))
	if first.has(destroys | removes) {
		in.tidy()
	}
	if first.has(destroys) {
		in.await("enough replicas of the operator's streams", in.operator.Replicate)
		in.awaited = slices.Concat(in.all, in.operated)
	}
}

// releaseOperator lets the operator work. Its streams may then lack a majority, so settle leaves them out.
func (in *Injector) releaseOperator() {
	in.awaited = in.all
	if in.operator != nil {
		in.operator.Release()
	}
}

// tidy holds the operator, and waits until its streams exist and all their replicas work. So a run
// ends if a command has left a stream stuck.
func (in *Injector) tidy() {
	if in.operator == nil {
		return
	}
	in.operator.Hold()
	in.await("the end of the operator's drains", in.operator.Undrain)
	in.await("the undelete of the operator's streams", in.operator.Undelete)
	in.awaitReplicas(in.operated)
	in.operator.Reveal()
}

// finishOperator ends the operator's work after the last round.
func (in *Injector) finishOperator() {
	if in.operator != nil {
		in.tidy()
		in.await("the end of the operator's limits", in.operator.LiftLimits)
	}
}

// damage declares that the fault changes or unmounts the files of some nodes, and returns the nodes.
func (f *fault) damage(nodes ...*harness.Node) []*harness.Node {
	if f.operator != nil {
		for _, n := range nodes {
			f.operator.Hide(n.Name)
		}
	}
	return nodes
}

// changeNodes lets the operator remove a node during the second fault. The spare node joins before
// or after that. If it has joined and the operator has removed none, it leaves again.
func changeNodes(f *fault) repair {
	newcomer := f.spare
	joinsFirst := f.random.IntN(2) == 0
	if joinsFirst {
		f.join()
		f.awaitReady()
	}
	f.operator.AllowRemoval()
	return func() bool {
		removed := f.leaving
		f.leaving = nil
		switch {
		case removed == nil && !joinsFirst:
			return false
		case removed == nil || removed == newcomer:
			f.event.Detail = newcomer.Name + " joins, and leaves again"
			removed = newcomer
		case joinsFirst:
			f.event.Detail = newcomer.Name + " joins, then " + removed.Name + " leaves"
		default:
			f.event.Detail = removed.Name + " leaves, then " + newcomer.Name + " joins"
			f.join()
		}
		if removed != newcomer {
			f.hit(history.Impaired, []*harness.Node{removed})
		}
		f.forget(removed) // the second fault's repair may have started it
		f.operator.Hold()
		f.awaitReady()
		f.dismiss(removed)
		f.await("the end of the operator's drains", f.operator.Undrain)
		f.await("the replicas on "+newcomer.Name, f.fullyReplicated)
		return true
	}
}

// endRemovals comes before the repairs of a round. They must not wait for a removed node.
func (in *Injector) endRemovals(first kind) {
	if first.has(operated) {
		in.leaving = in.Cluster.Named(in.operator.ForbidRemoval())
		in.forget(in.leaving)
	}
}

// forget lets a node exit, or never become ready.
func (in *Injector) forget(n *harness.Node) {
	delete(in.running, n)
	delete(in.starting, n)
}

func (in *Injector) fullyReplicated() error {
	var cluster admin.Cluster
	if err := in.call(http.MethodGet, "/cluster", nil, &cluster); err != nil || cluster.UnderReplicated == 0 {
		return err
	}
	return fmt.Errorf("%d streams are under-replicated", cluster.UnderReplicated)
}
