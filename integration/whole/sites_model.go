package whole

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"time"
)

// This file checks R1: no change is undone or ignored in silence. It shares no code with package mirror.

// pollTime covers the longest pause of an idle mirror.
const pollTime = 6 * time.Second

// model says what the sites must hold.
type model struct {
	streams  map[streamName]*streamModel
	promoted string          // the virtual host that the standby has promoted, or ""
	ownUsers map[string]bool // of the standby, which the feed has not made
	seen     facts           // of the primary at the last sync
	ignored  map[fact]bool   // changes of the primary that the standby lacks
	synced   bool            // nothing has changed since then
	syncedAt time.Time
}

// fact names one property of a cluster's definitions.
type fact struct{ kind, vhost, name string }

func (f fact) ofUser() bool {
	return slices.Contains([]string{"user", "password", "permission"}, f.kind)
}

type facts map[fact]string

func (p *sites) factsOf(s *site) facts {
	view := p.view(s)
	all := facts{}
	for u := range view.Users() {
		all[fact{"user", "", u.Name}] = fmt.Sprint(u.Tags)
		all[fact{"password", "", u.Name}] = u.Hash
	}
	for right := range view.Permissions() {
		all[fact{"permission", right.VHost, right.User}] = fmt.Sprintf("%q %q", right.AsWritten(), right.Groups)
	}
	for v := range view.VHosts() {
		for _, limit := range v.Limits {
			all[fact{"limit", v.Name, limit.Name}] = fmt.Sprint(limit.Most)
		}
		for _, policy := range v.Policies {
			all[fact{"policy", v.Name, policy.Name}] = fmt.Sprintf("%s %s", policy.Pattern, policy.Definition)
		}
	}
	for stream := range view.Streams() {
		if known := p.streams[streamName(stream.VHost+":"+stream.Name)]; known != nil && !known.deleted {
			all[fact{"retention", stream.VHost, stream.Name}] = "max-age " + stream.Retention().MaxAge
		}
	}
	return all
}

func differences(a, b facts) []fact {
	both := maps.Clone(a)
	maps.Copy(both, b)
	return slices.DeleteFunc(slices.Collect(maps.Keys(both)), func(f fact) bool { return a[f] == b[f] })
}

// change runs a command. On a standby, it must warn if the feed undoes it. For users, it must not warn otherwise.
func (p *sites) change(on *site, line string) {
	if on == p.primary || !p.following {
		p.command(on, line)
		p.synced = false
		return
	}
	p.sync()
	before := p.factsOf(on)
	got := p.command(on, line)
	after := p.factsOf(on)
	changed := differences(before, after)
	if len(changed) == 0 {
		return
	}
	for _, f := range changed {
		if f.kind == "password" && p.seen[f] != "" { // other changes must be the primary's
			delete(p.ignored, f)
		}
		if f.kind == "user" && before[f] == "" {
			p.ownUsers[f.name] = true
		}
	}
	p.synced = false
	p.sync()
	later := p.factsOf(on)
	undone := slices.ContainsFunc(changed, func(f fact) bool { return later[f] != after[f] })
	switch warned := got.says("will undo"); {
	case undone && !warned:
		p.fail("R1: the feed has undone a change without a warning: %v", got)
	case warned && !undone && changed[0].ofUser():
		p.fail("R1: a change has stayed in spite of its warning: %v", got)
	}
}

// readSource makes the feed read its source now, as every promotion check does first. Waiting would cost more.
func (p *sites) readSource() {
	const missing = 3 // the exit code once the reading has succeeded
	if why := p.eventually(siteTimeout, func() string {
		if got := p.command(p.standby, "mirror promote dr --dry-run --stream none"); got.code != missing {
			return got.String()
		}
		return ""
	}); why != "" {
		p.fail("R1: the feed can't read its source: %s", why)
	}
}

// sync checks that the standby has each change of the primary, or names it.
func (p *sites) sync() {
	if p.synced || !p.following {
		return
	}
	p.readSource()
	time.Sleep(pollTime)
	status := p.command(p.standby, "mirror status dr --wait")
	if status.says("to delete") {
		p.succeed(p.standby, "mirror resume dr")
		status = p.command(p.standby, "mirror status dr --wait")
	}
	there := p.factsOf(p.primary)
	here := p.factsOf(p.standby)
	for _, f := range differences(p.seen, there) {
		if p.mustFollow(f, there) {
			p.ignored[f] = true
		}
	}
	maps.DeleteFunc(p.ignored, func(f fact, _ bool) bool { return here[f] == there[f] })
	for f := range p.ignored {
		switch named := regexp.MustCompile(`(?m)^(user|` + f.kind + `) +` + f.name + ` `).MatchString(status.text); {
		case !named:
			p.fail("R1: the standby ignores a change in silence: %v is %q, and %q on the primary; %v", f, here[f], there[f], status)
		case !f.ofUser():
			delete(p.ignored, f)
		case !p.ownUsers[f.name] && p.promoted == "":
			p.fail("R1: the feed does not copy %v: %v", f, status)
		}
	}
	if len(p.ignored) > 0 && !p.reports(p.standby.machines[0], "rights_not_copied") {
		p.fail("R1: status does not name %v", p.ignored)
	}
	p.seen = there
	p.synced = true
	p.syncedAt = time.Now()
}

// mustFollow reports whether R1 covers a change of the primary.
func (p *sites) mustFollow(f fact, there facts) bool {
	if !f.ofUser() { // the feed deletes only what it has made
		return f.vhost != p.promoted && there[f] != ""
	}
	isNew := p.seen[fact{"user", "", f.name}] == ""
	return !isNew || !p.ownUsers[f.name]
}
