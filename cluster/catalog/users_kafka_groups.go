package catalog

import (
	"encoding/json"
	"regexp"
)

// GroupPattern is the regular expression of a permission that is searched for in the ids of Kafka groups.
//
// The zero value means that there is no pattern. A permission without one allows every group, as in release 0.10, and a
// change without one keeps the present pattern. An empty text allows nothing, like the other patterns, so it becomes NoGroups.
type GroupPattern string

// The patterns that match every id, and none. No group has an empty id.
const (
	AllGroups GroupPattern = ".*"
	NoGroups  GroupPattern = "^$"
)

// GroupPatternOf returns the pattern for a text that somebody has given.
func GroupPatternOf(text string) GroupPattern {
	if text == "" {
		return NoGroups
	}
	return GroupPattern(text)
}

// UnmarshalJSON takes null for no pattern.
func (g *GroupPattern) UnmarshalJSON(data []byte) error {
	var text *string
	err := json.Unmarshal(data, &text)
	if err == nil && text != nil {
		*g = GroupPatternOf(*text)
	}
	return err
}

// Limits reports whether a permission would be wider without the pattern.
func (g GroupPattern) Limits() bool { return g != "" && g != AllGroups }

// KeptGroups returns a pattern as a command can carry it. Until all nodes know patterns, every permission allows all groups,
// so AllGroups is left out. Any other pattern stays, and its command is refused.
func (s *State) KeptGroups(given GroupPattern) GroupPattern {
	if s.Agreed() < Release011 && !given.Limits() {
		return ""
	}
	return given
}

// GroupResource is the name that a permission's other patterns match for a Kafka group. The group's id won't do, because it
// often names a topic too. No stream or exchange can have this name.
func GroupResource(group string) string { return "amq.group." + group }

// WritesEveryGroup reports whether a write pattern matches the resource of a group whatever its id, as .* does.
func WritesEveryGroup(write string) bool {
	const unlikelyID = "\x01\u00a0"
	matches, _ := regexp.MatchString(write, GroupResource(unlikelyID)) // a malformed pattern matches nothing
	return write != "" && matches
}

// AllowsGroup reports whether the user may join a Kafka group, and change or delete its offsets.
func (p *Permission) AllowsGroup(group string) bool {
	return p.Groups == "" || p.compiledGroups.MatchString(group) || p.Allows(Write, GroupResource(group))
}

func (p *Permission) compileGroups() *Refusal {
	if p.Groups == "" {
		return nil
	}
	var err error
	if p.compiledGroups, err = regexp.Compile(string(p.Groups)); err != nil {
		return refuse(ErrBadArgument, "groups pattern %q: %v", p.Groups, err)
	}
	return nil
}

// groups returns the pattern that the permission has after the command.
func (c *SetPermission) groups(before *State) GroupPattern {
	switch old, exists := before.Permission(c.VHost, c.User); {
	case c.Groups != "":
		return c.Groups
	case exists:
		return old.Groups
	case c.OwnGroupIfNew:
		return GroupPattern("^" + regexp.QuoteMeta(c.User) + "$")
	}
	return ""
}
