package catalog

import "github.com/millrace/millrace/segstore/chunk"

// Replacement names the stream whose place a new mirror takes, and the name under which that stream stays.
type Replacement struct {
	Stream chunk.Incarnation `json:"stream"`
	KeptAs string            `json:"kept-as"`
}

// replaceStream is newStream for a mirror that replaces a stream. Bindings lead to a name, so they pass to the
// mirror untouched. In two steps, an exchange would confirm and drop the messages in between.
func (e *edit) replaceStream(n NewStream) (mirror *Stream, r *Refusal) {
	old, ok := e.Stream(n.VHost, n.Name)
	switch {
	case !n.Mirror:
		return nil, refuse(ErrBadArgument, "only a mirror can replace %q", n.Name)
	case !ok || old.Incarnation != n.Replaces.Stream: // a retry, or the stream was deleted meanwhile
		n.Replaces = Replacement{}
		return e.newStream(n)
	case n.Replaces.KeptAs == n.Name:
		return nil, refuse(ErrBadArgument, "%q needs another name", n.Name)
	}
	before := *e
	if r = e.keepAs(old, n.Replaces.KeptAs); r == nil {
		mirror, r = e.newStream(n)
	}
	if r != nil {
		*e = before
	}
	return mirror, r
}

// keepAs renames a stream. If the policies of the new name would lower a limit, it sets the old one on the stream. The
// other limits stay free, because a policy may be meant to keep such streams longer.
func (e *edit) keepAs(old *Stream, name string) *Refusal {
	renamed := *old
	renamed.Name = name
	if v, ok := e.VHost(old.VHost); ok {
		v.Policies.Govern(&renamed)
	}
	change := renamed.Retention().restoring(old.Retention())
	kept := old.With(change)
	kept.KeptLimits = LimitSet{MaxLengthBytes: change.MaxLengthBytes != nil, MaxAge: change.MaxAge != nil}
	kept.Replaced = true
	e.unlistStream(old)
	e.changes = append(e.changes, Change{Kind: StreamChanged, Before: old})
	if r := e.revive(&Deleted{Stream: kept}, name, ""); r != nil {
		return r
	}
	return e.checkRenamed(old)
}

// checkRenamed refuses if a stream keeps less under its new name.
func (e *edit) checkRenamed(old *Stream) *Refusal {
	renamed, _ := e.streams.get(old.Incarnation)
	if lowered := renamed.Retention().LoweredLimits(old.Retention()); lowered != "" {
		return refuse(ErrShortens, "%q would get %s", renamed.Name, lowered)
	}
	return nil
}

// needsQuota is false for both streams of a replacement. It is also false for a mirror if the quota is a copy of the
// source's, because the source has admitted the stream.
func (e *edit) needsQuota(n *NewStream) bool {
	admitted := n.Mirror && e.Agreed() >= Release07 && e.Copied(Item{Kind: LimitItem, VHost: n.VHost, Name: MaxQueues})
	return !admitted && n.Replaces == Replacement{}
}

// replacedIn counts the streams of a virtual host that mirrors have replaced.
func (s *State) replacedIn(vhost string) (count int) {
	for stream := range s.StreamsOf(vhost) {
		if stream.Replaced {
			count++
		}
	}
	return count
}
