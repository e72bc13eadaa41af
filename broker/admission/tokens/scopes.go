package tokens

import (
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/cluster/catalog"
)

// This file reads scopes. After its prefix, a scope is one of
//
//	tag:TAG
//	groups:VHOST/GROUP
//	ACTION:VHOST/NAME
//	ACTION:VHOST/NAME/ROUTING-KEY
//
// ACTION is configure, write or read. The other parts are percent-encoded patterns, in which *
// matches any text. {vhost} stands for the virtual host in question, and {CLAIM} for a claim's text.

// Rights is what the scopes of a token allow. The zero value can't enter any virtual host.
type Rights struct {
	Tags   []string
	grants []grant

	groups       []groupGrant
	limitsGroups bool // there is a groups scope, if only a malformed one
}

type groupGrant struct{ vhost, id pattern }

type grant struct {
	action                  catalog.Action
	vhost, name, routingKey pattern // routingKey is nil if the scope has none
}

// MayEnter reports whether any scope matches a virtual host.
func (r *Rights) MayEnter(vhost string) bool {
	return slices.ContainsFunc(r.grants, func(g grant) bool { return g.vhost.matches(vhost, vhost) })
}

// Allows reports whether a scope covers an action on a stream or an exchange.
func (r *Rights) Allows(vhost string, action catalog.Action, name string) bool {
	return slices.ContainsFunc(r.grants, func(g grant) bool { return g.covers(vhost, action, name) })
}

// AllowsKey is Allows for one routing key of a topic exchange. If scopes with a key cover the
// exchange, only they count. A wide scope for streams would otherwise lift their limit.
func (r *Rights) AllowsKey(vhost string, action catalog.Action, exchange, routingKey string) bool {
	limited := false
	for _, g := range r.grants {
		if g.routingKey == nil || !g.covers(vhost, action, exchange) {
			continue
		}
		if g.routingKey.matches(routingKey, vhost) {
			return true
		}
		limited = true
	}
	return !limited && r.Allows(vhost, action, exchange)
}

// AllowsGroup reports whether the token may use a Kafka group. It may use all unless it has a groups scope.
//
// A write scope for amq.group.ID adds that group, but limits nothing. Connect's tokens have one for the workers' group,
// and none for the groups of their sinks.
func (r *Rights) AllowsGroup(vhost, group string) bool {
	matches := func(g groupGrant) bool { return g.vhost.matches(vhost, vhost) && g.id.matches(group, vhost) }
	return !r.limitsGroups || slices.ContainsFunc(r.groups, matches) || r.Allows(vhost, catalog.Write, catalog.GroupResource(group))
}

func (g grant) covers(vhost string, action catalog.Action, name string) bool {
	return g.action == action && g.vhost.matches(vhost, vhost) && g.name.matches(name, vhost)
}

var actions = map[string]catalog.Action{"configure": catalog.Configure, "write": catalog.Write, "read": catalog.Read}

// add reads a scope without its prefix. A malformed scope grants nothing, and add returns false.
func (r *Rights) add(scope string, claims claims) bool {
	kind, rest, _ := strings.Cut(scope, ":")
	if kind == "tag" && rest != "" {
		if !slices.Contains(r.Tags, rest) {
			r.Tags = append(r.Tags, rest)
		}
		return true
	}
	if kind == "groups" {
		return r.addGroups(rest, claims)
	}
	action, known := actions[kind]
	parts := strings.Split(rest, "/")
	if !known || len(parts) < 2 || len(parts) > 3 {
		return false
	}
	var patterns [3]pattern
	for i, part := range parts {
		patterns[i] = patternOf(part, claims)
		if patterns[i] == nil {
			return false
		}
	}
	r.grants = append(r.grants, grant{action, patterns[0], patterns[1], patterns[2]})
	return true
}

func (r *Rights) addGroups(scope string, claims claims) bool {
	r.limitsGroups = true
	parts := strings.Split(scope, "/")
	if len(parts) != 2 {
		return false
	}
	g := groupGrant{vhost: patternOf(parts[0], claims), id: patternOf(parts[1], claims)}
	if g.vhost == nil || g.id == nil {
		return false
	}
	r.groups = append(r.groups, g)
	return true
}

// A pattern holds the texts between its wildcards. In them, vhostMark stands for the virtual host.
type pattern []string

// vhostMark can't be part of a name.
const vhostMark = "\x00"

var variable = regexp.MustCompile(`\{[^{}]+\}`)

// patternOf returns nil for a malformed pattern. A claim is inserted as plain text, so that a user
// named * gains nothing. A variable without a claim stays as it is.
func patternOf(text string, claims claims) (p pattern) {
	for part := range strings.SplitSeq(text, "*") {
		if plain, err := url.PathUnescape(part); err != nil || strings.Contains(plain, vhostMark) {
			return nil
		}
		part = variable.ReplaceAllStringFunc(part, func(name string) string {
			value := claims.text(name[1 : len(name)-1])
			switch {
			case name == "{vhost}":
				return vhostMark
			case value == "" || len(value) > nameBytesMax || strings.Contains(value, vhostMark):
				return name
			}
			return url.PathEscape(value)
		})
		plain, _ := url.PathUnescape(part) // checked above
		p = append(p, plain)
	}
	return p
}

// matches takes the first occurrence of each middle part, which leaves the most text for the rest.
func (p pattern) matches(text, vhost string) bool {
	part := func(i int) string { return strings.ReplaceAll(p[i], vhostMark, vhost) }
	text, ok := strings.CutPrefix(text, part(0))
	if len(p) == 1 {
		return ok && text == ""
	}
	for i := 1; ok && i < len(p)-1; i++ {
		_, text, ok = strings.Cut(text, part(i))
	}
	return ok && strings.HasSuffix(text, part(len(p)-1))
}
