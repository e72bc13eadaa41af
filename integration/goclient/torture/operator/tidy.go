package operator

import (
	"errors"
	"fmt"
	"sync"

	"github.com/millrace/millrace/admin"
)

// The methods of this file undo the operator's work between faults. Each makes one attempt, and
// returns nil once nothing is left to do. They need Hold and a healthy cluster.

// Undelete brings all deleted streams back.
func (o *Operator) Undelete() error { return o.tidy((*stream).restore) }

// Replicate gives each stream enough replicas to survive the loss of a disk.
func (o *Operator) Replicate() error { return o.tidy((*stream).replicate) }

// LiftLimits stops retention, so that the final readers can reach the end of each stream.
func (o *Operator) LiftLimits() error { return o.tidy((*stream).liftLimits) }

// Undrain ends the drains that the operator could not give up during a fault.
func (o *Operator) Undrain() error {
	var cluster admin.Cluster
	at := o.nodes.any(o.members.random)
	err := at.get("/cluster", &cluster)
	for _, m := range cluster.Members {
		if m.Draining {
			o.members.do(at, "node", "undrain", m.Node)
			err = fmt.Errorf("%s is drained", m.Node)
		}
	}
	return err
}

func (o *Operator) tidy(step func(*stream) error) error {
	errs := make([]error, len(o.streams))
	var all sync.WaitGroup
	for i, s := range o.streams {
		s.at = s.nodes.any(s.random)
		all.Go(func() { errs[i] = step(s) })
	}
	all.Wait()
	return errors.Join(errs...)
}

func (s *stream) restore() error {
	if s.deletion == nil {
		return nil
	}
	for _, s.at = range *s.nodes.Load() { // one node may not know of the deletion yet
		err := s.look()
		if errors.Is(err, errMissing) {
			s.undelete()
		}
		if err != nil {
			return err
		}
	}
	s.endDeletion()
	return nil
}

func (s *stream) replicate() error {
	if err := s.look(); err != nil {
		return err
	}
	if s.seen.WantedReplicas < sturdy {
		s.want(sturdy)
	}
	voters, err := s.at.voters(s.name)
	if err == nil && min(voters, s.seen.WantedReplicas) < sturdy {
		return fmt.Errorf("%s has %d replicas that count, and wants %d", s.name, voters, s.seen.WantedReplicas)
	}
	return err
}

func (s *stream) liftLimits() error {
	var now admin.Retention
	if err := s.at.get(streamPath(s.name)+"/retention", &now); err != nil || now.MaxBytes+now.MaxAgeMS == 0 {
		return err
	}
	if s.look() == nil && s.setLimits("max-age=none", "max-bytes=none") {
		s.deletePolicies()
	}
	return fmt.Errorf("%s is limited to %d bytes and %d ms", s.name, now.MaxBytes, now.MaxAgeMS)
}
