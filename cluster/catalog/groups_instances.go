package catalog

import (
	"cmp"
	"slices"
	"unicode/utf8"
)

// An Instance is the running consumer that a subscription belongs to. It stays the same on all partitions and
// through reconnects, apart from Joins. It is zero unless the client has sent a member id.
type Instance struct {
	// ID orders the members. A stream consumer's begins with its start time, so that a new one sorts last.
	ID      string `json:"id"`
	User    string `json:"user"`
	ByToken bool   `json:"by_token,omitempty"` // User is a token's subject, and not a local user
	// Joins rises with each subscription to a stream. A client raises it only after it has given up the previous one.
	Joins          uint64 `json:"joins"`
	ConnectionName string `json:"connection_name,omitempty"` // for operators
}

const instanceIDBytesMax = 64

// Check returns an ErrBadArgument for an invalid id. Call it before proposing, as for GroupName.
func (i Instance) Check() error {
	if i.ID == "" || len(i.ID) > instanceIDBytesMax || !utf8.ValidString(i.ID) {
		return refuse(ErrBadArgument, "a member id must be 1 to %d bytes of UTF-8", instanceIDBytesMax)
	}
	return nil
}

func (i Instance) is(other Instance) bool {
	return i.ID == other.ID && i.User == other.User && i.ByToken == other.ByToken
}

// joinInstance adds a subscription, which replaces the instance's earlier one. That is safe even while the earlier
// one's node is out of contact, because the client itself says that it no longer reads there. Only a higher count
// replaces, because a node that was frozen retries its old joins.
func (g *Group) joinInstance(id MemberID, instance Instance) (changed bool, _ *Refusal) {
	if err := instance.Check(); err != nil {
		return false, refusalOf(err)
	}
	at := g.member(id)
	earlier := slices.IndexFunc(g.Members, func(m Member) bool { return m.Instance.is(instance) })
	joined := Member{MemberID: id, Role: Waiting, Instance: instance}
	switch {
	case at >= 0 && g.Members[at].Instance == instance:
		return false, nil
	case earlier >= 0 && g.Members[earlier].Instance.Joins >= instance.Joins:
		return false, refuse(ErrMemberReplaced, "%q in group %q", instance.ID, g.Name)
	case at >= 0: // it joined before all nodes were upgraded
		g.Members[at].Instance = instance
		if earlier >= 0 && earlier != at {
			g.Members = slices.Delete(g.Members, earlier, earlier+1)
		}
	case earlier >= 0:
		if old := g.Members[earlier]; old.Role == Active && old.Reach != PresumedDown {
			joined.Role = Active
		}
		g.Members[earlier] = joined
	default:
		g.Members = append(g.Members, joined)
	}
	g.sortMembers()
	return true, nil
}

// sortMembers gives all partitions of a super stream the same order of members, so that elect spreads them
// evenly. Members without an id follow in the order of joining.
func (g *Group) sortMembers() {
	if g.number() != Plain {
		slices.SortStableFunc(g.Members, func(a, b Member) int { return cmp.Compare(a.sortKey(), b.sortKey()) })
	}
}

func (m *Member) sortKey() string {
	const last = "\xff" // above all UTF-8
	return cmp.Or(m.Instance.ID, last)
}
