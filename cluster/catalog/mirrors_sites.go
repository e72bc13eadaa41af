package catalog

import (
	"cmp"
	"slices"
	"strings"

	"github.com/millrace/millrace/segstore/chunk"
)

// A mirror refuses publishers, but that is not enough. A client that has stayed with the wrong site would create its stream
// there, or delete and create it again, and get confirms for messages that nobody reads. So clients create and delete no
// streams in a virtual host that belongs to another site:
//
//	this cluster is     from                                      until                                    refusal
//	a standby           the first reading of a feed of a whole    a promotion in the virtual host, or      ErrStandby
//	                    Millrace cluster that has the name        the end of the feed
//	a former primary    the start of such a feed's switch         a promotion in it, or the switch's undo  ErrMoved
//	replaced            the discovery of a takeover               StopBucket or ResumeBucket               ErrMoved
//
// Only a replaced cluster also refuses the publishers of its ordinary streams. On the other two, those streams are the
// site's own: an administrator has created them, or has accepted that a switch leaves them out.

// The ways out, for the texts of refusals.
const (
	standbyRemedy  = "use its primary, a virtual host that the primary lacks, or millrace mirror promote"
	switchedRemedy = "use the new primary, or make this site its standby and switch back; millrace mirror promote --force --vhost NAME opens it at once"
)

// CheckSite returns an ErrStandby or an ErrMoved if a virtual host belongs to another site.
func (s *State) CheckSite(vhost string) error {
	if r := s.siteRefusal(vhost); r != nil {
		return r
	}
	return nil
}

// CheckMoved is CheckSite without ErrStandby. It is cheap enough for each message.
func (s *State) CheckMoved(vhost string) error {
	if r := s.movedRefusal(vhost); r != nil {
		return r
	}
	return nil
}

func (s *State) movedRefusal(vhost string) *Refusal {
	if s.Fenced() {
		return fencedRefusal
	}
	if v, ok := s.VHost(vhost); ok && v.SwitchedBy != 0 {
		return refuse(ErrMoved, "a switch has moved virtual host %q; %s", vhost, switchedRemedy)
	}
	return nil
}

func (s *State) siteRefusal(vhost string) *Refusal {
	if r := s.movedRefusal(vhost); r != nil {
		return r
	}
	if f := s.WholeFeed(); f != nil && slices.Contains(f.SourceVHosts, vhost) && !s.hasPromotedIn(f, vhost) {
		return refuse(ErrStandby, "feed %q copies virtual host %q, so clients can't create or delete streams; %s", f.Name, vhost, standbyRemedy)
	}
	return nil
}

// hasPromotedIn reports whether applications may have moved to this cluster. Unlike in PromotedVHosts, a promoted stream
// still counts after its deletion, because its application may be about to create it again.
func (s *State) hasPromotedIn(f *Feed, vhost string) bool {
	return slices.ContainsFunc(f.Promoted, func(promoted string) bool {
		in, name, _ := strings.Cut(promoted, keySeparator)
		if in != vhost {
			return false
		}
		stream, exists := s.Stream(vhost, name)
		return !exists || !stream.isCopy()
	})
}

// clientPorts are the values of Actor.Port through which applications create and delete streams. RabbitMQ's management
// API is among them whatever the user's tags are, because its clients are programs that know nothing about sites.
var clientPorts = []string{StreamPort, AMQPPort, KafkaPort, ManagementPort}

// checkClient refuses a client's creation or deletion of a stream in a virtual host that belongs to another site.
func (e *edit) checkClient(vhost string) *Refusal {
	if !slices.Contains(clientPorts, e.by.Port) {
		return nil
	}
	return e.siteRefusal(vhost)
}

// RecordSourceVHosts sets Feed.SourceVHosts.
type RecordSourceVHosts struct {
	Feed    string          `json:"feed"`
	Created chunk.Timestamp `json:"created"` // tells the feed from a later one of its name
	VHosts  []string        `json:"vhosts,omitempty"`
}

func (*RecordSourceVHosts) kind() string { return "feed.vhosts" }

func (c *RecordSourceVHosts) apply(e *edit) []Outcome {
	old, ok := e.feeds.get(c.Feed)
	if !ok || old.Created != c.Created || !old.CopiesSite() {
		return singleResult(refuse(ErrFeedMissing, "%q, for a whole Millrace cluster", c.Feed))
	}
	f := *old
	f.SourceVHosts = append([]string(nil), c.VHosts...) // nil if there is none, as after a snapshot
	e.feeds = e.feeds.put(f.Name, &f)
	return singleResult(nil)
}

// CopiesSite reports whether the feed makes this cluster the standby of another Millrace cluster. With other feeds,
// applications move one by one, so both clusters are in use.
func (f *Feed) CopiesSite() bool { return f.All && len(f.Source.Rabbit) == 0 }

// SwitchVHosts records on a source that a switch moves all its virtual hosts to the standby.
type SwitchVHosts struct {
	// By is Feed.Created of the standby's feed.
	By chunk.Timestamp `json:"by"`
	// Undo takes back what that feed's switch has recorded. The virtual hosts that another switch has moved stay moved.
	Undo bool `json:"undo,omitempty"`
}

func (*SwitchVHosts) kind() string { return "vhost.switch" }

func (c *SwitchVHosts) apply(e *edit) []Outcome {
	if c.By == 0 {
		return singleResult(refuse(ErrBadArgument, "a switch must name its feed"))
	}
	before := e.State
	for v := range before.VHosts() {
		switch {
		case !c.Undo:
			e.setSwitchedBy(v.Name, cmp.Or(v.SwitchedBy, c.By))
		case v.SwitchedBy == c.By:
			e.setSwitchedBy(v.Name, 0)
		}
	}
	return singleResult(nil)
}

func (e *edit) setSwitchedBy(vhost string, by chunk.Timestamp) {
	if old, ok := e.vhosts.get(vhost); ok && old.SwitchedBy != by {
		v := *old
		v.SwitchedBy = by
		e.vhosts = e.vhosts.put(vhost, &v)
	}
}

// becomePrimary follows the last promotion of a feed of a whole cluster. It also covers virtual hosts without streams.
func (e *edit) becomePrimary() {
	before := e.State
	for v := range before.VHosts() {
		e.setSwitchedBy(v.Name, 0)
	}
}

// PromoteVHost does for a virtual host without mirrors what its first promotion would do.
type PromoteVHost struct {
	Name string `json:"name"`
}

func (*PromoteVHost) kind() string { return "vhost.promote" }

func (c *PromoteVHost) apply(e *edit) []Outcome {
	if _, ok := e.vhosts.get(c.Name); !ok {
		return singleResult(refuse(ErrVHostMissing, "%q", c.Name))
	}
	e.setSwitchedBy(c.Name, 0)
	if old := e.WholeFeed(); old != nil && !e.hasPromotedIn(old, c.Name) {
		f := *old
		f.Promoted = append(slices.Clip(f.Promoted), f.promotedName(c.Name, "")) // no stream has that name
		e.feeds = e.feeds.put(f.Name, &f)
	}
	return singleResult(nil)
}

// auditSites covers the commands of this file.
func (a *auditor) auditSites(body Body) bool {
	switch c := body.(type) {
	case *RecordSourceVHosts: // the cluster's own
	case *SwitchVHosts:
		for v := range a.after.VHosts() {
			a.vhost(v.Name, SettingEvent, either(c.Undo, "undid the switch of virtual host", "switched away virtual host"), "")
		}
	case *PromoteVHost:
		a.add(a.before.siteRefusal(c.Name) != nil && a.after.siteRefusal(c.Name) == nil, AuditEntry{SettingEvent, "promoted virtual host", c.Name, c.Name, ""})
	default:
		return false
	}
	return true
}
