package catalog

// ChangeGroups applies changes of group members in order, so thousands of joins need only
// one command. Each group chooses its active member once, after the last change. So it
// never chooses a member that leaves in the same command.
type ChangeGroups struct {
	Changes []GroupChange `json:"changes"`
}

// GroupChange is one change of one member.
type GroupChange struct {
	Do    GroupAct `json:"do"`
	Group GroupRef `json:"group"`
	// Partition is the index that a joining member consumes; see Group.Partition.
	Partition int      `json:"partition,omitempty"`
	Member    MemberID `json:"member"`
	// Instance belongs to a Join. A member that has joined without it may join again to add it.
	Instance Instance `json:"instance,omitzero" since:"7"`
}

// GroupAct is what a member does.
type GroupAct string

const (
	// Join adds a member, and makes the group with its first one.
	Join GroupAct = "join"
	// Leave takes a member out.
	Leave GroupAct = "leave"
	// Stopped is a member's answer that it is not active any more.
	Stopped GroupAct = "stopped"
)

func (*ChangeGroups) kind() string { return "groups.change" }

func (c *ChangeGroups) apply(e *edit) []Outcome { return e.changeGroups(c.Changes) }

// changeGroups carries changes out and answers each.
func (e *edit) changeGroups(changes []GroupChange) []Outcome {
	outcomes := make([]Outcome, len(changes))
	touched := map[GroupRef]*Group{}
	var order []GroupRef
	for i := range changes {
		c := &changes[i]
		g := touched[c.Group]
		if g == nil {
			g = e.modifyGroup(c.Group)
			if g == nil {
				g = &Group{VHost: c.Group.VHost, Stream: c.Group.Stream, Name: c.Group.Name}
			}
		}
		changed, refusal := e.changeGroup(g, c)
		outcomes[i].Refusal = refusal
		if changed && touched[c.Group] == nil {
			touched[c.Group] = g
			order = append(order, c.Group)
		}
	}
	for _, ref := range order {
		if _, was := e.Group(ref.VHost, ref.Stream, ref.Name); was || len(touched[ref].Members) > 0 {
			e.putGroup(touched[ref])
		}
	}
	return outcomes
}

// changeGroup applies one change to a group, which may be empty.
func (e *edit) changeGroup(g *Group, c *GroupChange) (changed bool, _ *Refusal) {
	at := g.member(c.Member)
	switch c.Do {
	case Join:
		return e.join(g, c, at)
	case Leave, Stopped:
		if at < 0 {
			return false, refuse(ErrGroupMissing, "%q of stream %q has no such member", c.Group.Name, c.Group.Stream)
		}
	default:
		return false, refuse(ErrBadArgument, "change %q of a group", c.Do)
	}
	if c.Do == Leave {
		g.Members = append(g.Members[:at], g.Members[at+1:]...)
		return true, nil
	}
	if g.Members[at].Role != Stopping {
		return false, nil
	}
	g.Members[at].Role = Waiting
	return true, nil
}

func (e *edit) join(g *Group, c *GroupChange, at int) (changed bool, _ *Refusal) {
	if _, ok := e.Stream(c.Group.VHost, c.Group.Stream); !ok {
		return false, refuse(ErrStreamMissing, "%q in virtual host %q", c.Group.Stream, c.Group.VHost)
	}
	if err := GroupName(c.Group.Name); err != nil {
		return false, refusalOf(err)
	}
	switch {
	case c.Partition < Plain:
		return false, refuse(ErrBadArgument, "partition index %d", c.Partition)
	case len(g.Members) == 0:
		g.Partition = c.Partition
	case g.Partition != c.Partition:
		return false, refuse(ErrGroupDiffers, "group %q consumes partition %d, not %d", c.Group.Name, g.Partition, c.Partition)
	}
	if c.Instance != (Instance{}) {
		return g.joinInstance(c.Member, c.Instance)
	}
	if at >= 0 {
		return false, nil
	}
	g.Members = append(g.Members, Member{MemberID: c.Member, Role: Waiting})
	return true, nil
}
