package catalog

import (
	"cmp"
	"slices"
	"strings"
)

// The limits that virtual hosts and users may have, by their names in RabbitMQ.
const (
	// MaxConnections bounds the clients that are connected to any node.
	MaxConnections = "max-connections"
	// MaxQueues bounds the streams of a virtual host, with those of super streams.
	MaxQueues = "max-queues"
	// MaxChannels bounds the publishers and subscriptions of a user, taken together.
	MaxChannels = "max-channels"
)

// VHostLimits and UserLimits list the valid names.
var (
	VHostLimits = []string{MaxConnections, MaxQueues}
	UserLimits  = []string{MaxConnections, MaxChannels}
)

// Limit bounds how many of something there may be.
type Limit struct {
	Name string `json:"name"`
	// Most is the maximum; 0 allows none. In a command, a negative value removes the
	// limit.
	Most int64 `json:"most"`
}

// Limits are in the order of their names, each once. They are never written to.
type Limits []Limit

// Most returns a limit; ok is false where there is none.
func (l Limits) Most(name string) (most int64, ok bool) {
	for i := range l {
		if l[i].Name == name {
			return l[i].Most, true
		}
	}
	return 0, false
}

// with returns the limits after changes, which may only be of known names.
func (l Limits) with(changes []Limit, known []string) (Limits, *Refusal) {
	after := slices.Clone(l)
	for _, c := range changes {
		if !slices.Contains(known, c.Name) {
			return nil, refuse(ErrBadArgument, "limit %q is none of %s", c.Name, strings.Join(known, ", "))
		}
		after = slices.DeleteFunc(after, func(old Limit) bool { return old.Name == c.Name })
		if c.Most >= 0 {
			after = append(after, c)
		}
	}
	slices.SortFunc(after, func(a, b Limit) int { return cmp.Compare(a.Name, b.Name) })
	if len(after) == 0 {
		return nil, nil
	}
	return after, nil
}

// LimitVHost changes the given limits of a virtual host. Existing streams and connections
// above a new limit stay.
type LimitVHost struct {
	Name   string  `json:"name"`
	Limits []Limit `json:"limits"`
}

func (*LimitVHost) kind() string { return "vhost.limit" }

func (c *LimitVHost) apply(e *edit) []Outcome {
	before, ok := e.vhosts.get(c.Name)
	if !ok {
		return singleResult(refuse(ErrVHostMissing, "%q", c.Name))
	}
	after := *before
	var r *Refusal
	after.Limits, r = before.Limits.with(c.Limits, VHostLimits)
	if r != nil {
		return singleResult(r)
	}
	e.vhosts = e.vhosts.put(c.Name, &after)
	e.accessChanged()
	return singleResult(nil)
}

// LimitUser changes the given limits of a user.
type LimitUser struct {
	Name   string  `json:"name"`
	Limits []Limit `json:"limits"`
}

func (*LimitUser) kind() string { return "user.limit" }

func (c *LimitUser) apply(e *edit) []Outcome {
	before, ok := e.users.get(c.Name)
	if !ok {
		return singleResult(refuse(ErrUserMissing, "%q", c.Name))
	}
	after := *before
	var r *Refusal
	after.Limits, r = before.Limits.with(c.Limits, UserLimits)
	if r != nil {
		return singleResult(r)
	}
	e.putUser(&after)
	e.accessChanged()
	return singleResult(nil)
}

// StreamCountIn returns the number of streams of a virtual host.
func (s *State) StreamCountIn(vhost string) int {
	n, _ := s.hosted.get(vhost)
	return n
}

// host adjusts the number of streams in a virtual host.
func (e *edit) host(vhost string, more int) { e.hosted = addCount(e.hosted, vhost, more) }

// addCount adjusts a virtual host's count. A count of 0 has no entry.
func addCount(counts tree[string, int], vhost string, more int) tree[string, int] {
	if n, _ := counts.get(vhost); n+more > 0 {
		return counts.put(vhost, n+more)
	}
	return counts.remove(vhost)
}

// CheckStreamQuota returns the refusal that so many new streams in a virtual host would get, or nil.
func (s *State) CheckStreamQuota(v *VHost, more int) *Refusal {
	most, limited := v.Limits.Most(MaxQueues)
	count := s.StreamCountIn(v.Name) + more
	if !limited || int64(count) <= most || int64(count-s.replacedIn(v.Name)) <= most {
		return nil
	}
	return refuse(ErrLimit, "virtual host %q may have %d streams (%s)", v.Name, most, MaxQueues)
}
