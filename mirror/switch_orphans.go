package mirror

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/disks"
	"github.com/millrace/millrace/segstore/chunk"
)

// An orphan is a mirror whose stream the source has deleted. A feed keeps it, because the deletion may be a mistake. A
// planned switch must not bring the stream back to its applications, so it deletes the orphan too. That may be the last
// copy, so the switch refuses unless an undelete would work. It also refuses if the source seems to be set up anew.

const lastCopy = "the source no longer has it, so this may be the last copy; delete it if nobody needs it"

// orphans finds those among some mirrors. suspicion is a sign that the source has lost their streams instead.
func (s *Service) orphans(ctx context.Context, f *catalog.Feed, mirrors []*catalog.Stream) (_ map[chunk.Incarnation]bool, suspicion string, _ error) {
	from, err := s.newSource(f)
	if err != nil {
		return nil, "", err
	}
	defer from.close()
	read := from.narrowOffer
	if f.All {
		read = from.offer
	}
	o, err := read(ctx, f)
	if err != nil {
		return nil, "", err
	}
	there := map[qualifiedName]bool{}
	for _, stream := range o.all.Streams {
		there[qualifiedName{stream.VHost, stream.Name}] = true
	}
	orphans := map[chunk.Incarnation]bool{}
	for _, m := range mirrors {
		orphans[m.Incarnation] = !there[qualifiedName{f.SourceVHost(m.VHost), m.Name}]
	}
	return orphans, suspicionOf(s.parts.Cluster.View(), f, o.all), nil
}

// followsDeletions reports whether the promotion applies the source's trims, and deletes the orphans. While a node runs
// release 0.10, a switch promotes those by force.
func (p *promotion) followsDeletions() bool {
	return p.purpose != toPromote && p.r.View.Agreed() >= catalog.Release011
}

// listOrphans adds a finding for each orphan.
func (p *promotion) listOrphans() {
	if len(p.orphanPromotions()) == 0 {
		return
	}
	const waysOut = ", so this may be the last copy; delete it, or promote it with millrace mirror promote --force"
	unkept := p.followsDeletions() && errors.Is(p.parts.Cluster.DeleteOrphans(p.r.Context(), p.orphanPromotions(), true), catalog.ErrNotKept)
	states := p.parts.Cluster.Disks()
	// A node erases its copies of deleted streams as soon as it is short of space.
	isShort := func(r catalog.Replica) bool { return states[r.Node].Is(disks.Full | disks.Tight) }
	for _, s := range p.streams {
		switch at := qualifiedNameOf(s); {
		case !p.orphaned[s.Incarnation]:
		case !p.followsDeletions():
			p.add(Noted, KindMessages, at, lastCopy)
		case p.suspicion != "":
			p.add(Refuses, KindMessages, at, "the source may have lost it, because %s"+waysOut, p.suspicion)
		case unkept:
			p.add(Refuses, KindMessages, at, "the source has deleted it, and an undelete here would not work"+waysOut+", or raise undelete.window")
		case slices.ContainsFunc(s.Replicas, isShort):
			p.add(Refuses, KindMessages, at, "the source has deleted it, and a low disk here would erase it before any undelete"+waysOut+", or free space")
		default:
			p.add(Noted, KindMessages, at, "the source has deleted it, so the switch deletes it here; an undelete brings it back for undelete.window")
		}
	}
}

// orphanPromotions returns what an undelete finds of the orphans. Nobody knows where their sources ended, so they are
// promoted as by force, with an offset gap.
func (p *promotion) orphanPromotions() (promotions []catalog.ChangeMirror) {
	now := chunk.Timestamp(time.Now().UnixMilli())
	for i, s := range p.streams {
		if m := p.mirrorStates[i]; p.orphaned[s.Incarnation] {
			promotions = append(promotions, catalog.ChangeMirror{
				Stream: s.Incarnation, Step: catalog.MirrorPromote, Epoch: m.Epoch, Next: m.Next, Forced: true, Orphaned: true,
				Gaps: planGap(s, gapRequest{Force: true, Next: m.Next, Now: now}).Gaps, LiftMaxAge: m.Lift, DeferMaxAge: m.Defer,
			})
		}
	}
	return promotions
}

// deleteOrphans deletes them unless this is a dry run, and leaves the other streams to promote.
func (p *promotion) deleteOrphans() error {
	promotions := p.orphanPromotions()
	if len(promotions) == 0 || !p.followsDeletions() {
		return nil
	}
	if !p.q.DryRun {
		if err := p.parts.Cluster.DeleteOrphans(p.r.Context(), promotions, false); err != nil {
			return err
		}
	}
	p.streams = slices.DeleteFunc(p.streams, func(s *catalog.Stream) bool { return p.orphaned[s.Incarnation] })
	p.mirrorStates = slices.DeleteFunc(p.mirrorStates, func(m mirrorState) bool { return p.orphaned[m.Stream] })
	return nil
}
