package mirror

import (
	"cmp"
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/shell"
	"github.com/millrace/millrace/segstore/chunk"
)

// rights compares users and permissions. vhosts has the local names of the source's virtual hosts, and
// resources the names that applications use in each.
func (a *audit) rights(vhosts map[string]string, resources map[string][]string) {
	if a.there.all.Definitions.Users == nil { // the definitions of one virtual host have none
		return
	}
	file, lacksGuest := withoutDefaultGuest(a.here, a.there.all.Definitions)
	if lacksGuest {
		a.add(Noted, KindRights, qualifiedName{}, "the source's user guest has the password guest, so it is not copied; give its applications another user")
	}
	uncopied := loginOnlyReads(a.feed, file)
	users := map[string]bool{}
	granted := map[[2]string]bool{}
	for _, p := range file.Permissions {
		if vhost, audited := vhosts[p.VHost]; audited {
			users[p.User] = true
			granted[[2]string{vhost, p.User}] = true
			if p.User != a.feed.Source.User {
				a.permission(vhost, p, resources[p.VHost])
			} else if !uncopied {
				a.permission(vhost, p, nil) // it is seldom an application's, so it never blocks a promotion
			}
		}
	}
	whole := a.feed.All && a.ends()
	known := map[string]bool{a.caller: !a.feed.Replace} // --replace spares its caller, whom the source may have deleted
	for _, u := range file.Users {
		known[u.Name] = true
		if (users[u.Name] || whole) && u.Name != a.feed.Source.User {
			a.user(&u, users[u.Name])
		}
	}
	for u := range a.here.Users() {
		if whole && !known[u.Name] {
			a.add(Noted, KindRights, qualifiedName{}, "user %q exists only here, with the tags %q", u.Name, u.Tags)
		}
	}
	if a.feed.All {
		c := planChanges(a.here, a.feed, a.there.all)
		a.heldRevocations(c)
		a.ignoredChanges(c)
	}
	if whole && len(a.feed.Source.Rabbit) > 0 {
		a.administrators(uncopied)
	}
	for _, name := range slices.Sorted(maps.Keys(vhosts)) {
		vhost := vhosts[name]
		for p := range a.here.PermissionsIn(vhost) {
			if granted[[2]string{vhost, p.User}] {
				a.topics(name, p)
			} else if p.User != a.caller {
				a.add(Noted, KindRights, qualifiedName{vhost: vhost}, "user %q has a permission here, and none on the source", p.User)
			}
		}
	}
}

// heldRevocations refuses while the feed holds back the deletion of a user or a right. After the
// promotion, nothing would carry it out.
func (a *audit) heldRevocations(c *changes) {
	why := whyWait(c.deletions, c.suspicion)
	if why == "" {
		return
	}
	users := map[string]bool{}
	for _, i := range c.deletions {
		if i.User() != "" {
			users[i.User()] = true
		}
	}
	if len(users) == 0 {
		return
	}
	remedy := "review millrace mirror status, and run " + shell.Millrace("mirror resume", a.feed.Name).String()
	if a.clients == nil { // the source does not answer
		remedy = "revoke them here with millrace user delete or permission clear"
	}
	a.add(Refuses, KindRights, qualifiedName{}, "the users %s have rights here that the source lacks, and the feed keeps them because %s; "+
		"keep them if the source has lost its data, and otherwise %s", quoted(slices.Sorted(maps.Keys(users))), why, remedy)
}

// ignoredChanges names what the source has changed in the users that the feed leaves alone. A switch would undo those
// changes. In a promoted virtual host they are expected, because operators lock moved applications out of the source.
func (a *audit) ignoredChanges(c *changes) {
	switches := a.switching || a.rehearsing
	for _, b := range ignoredAmong(planBaselines(c.ownership, a.there.all.Definitions)) {
		a.add(refusesIf(switches && !c.live.needs(b.Item)), KindRights, qualifiedName{vhost: b.Item.VHost},
			"the source has %[1]sd the %[2]s, which the feed leaves alone; %[1]s it here too", verbOf(b), describeItem(b.Item, "").title())
	}
}

// administrators names RabbitMQ's administrators that few operators mean to keep: guest, and the
// user with which the mirrors log in.
func (a *audit) administrators(uncopied bool) {
	if _, exists := a.here.User(a.feed.Source.User); uncopied && !exists {
		a.add(Noted, KindRights, qualifiedName{}, "the feed's user %q may only read on the source, so it is not copied", a.feed.Source.User)
	}
	for _, name := range slices.Compact([]string{"guest", a.feed.Source.User}) {
		u, exists := a.here.User(name)
		if exists && name != a.caller && slices.Contains(u.Tags, catalog.AdministratorTag) && a.here.Copied(catalog.Item{Kind: catalog.UserItem, Name: name}) {
			a.add(Noted, KindRights, qualifiedName{}, "the feed has copied the administrator %q; unless somebody needs it, remove it afterwards with millrace user delete", name)
		}
	}
}

func (a *audit) user(there *definitions.User, hasPermission bool) {
	u, exists := a.here.User(there.Name)
	if !exists {
		if !hasPermission { // otherwise its permission is reported
			a.add(Noted, KindRights, qualifiedName{}, "user %q is missing here", there.Name)
		}
		return
	}
	here := definitions.UserOf(u)
	switch {
	case here.SamePassword(*there):
	case u.Name == a.caller:
		if a.feed.Replace || a.switching || a.rehearsing {
			a.add(Noted, KindRights, qualifiedName{}, keptPassword, u.Name)
		}
	case here.Hash == "":
		a.add(Refuses, KindRights, qualifiedName{}, "user %q has no password here; set it with millrace user passwd", u.Name)
	case len(here.Keys) < len(there.Keys):
		a.add(Refuses, KindRights, qualifiedName{}, "user %q lacks SCRAM keys here; make them with millrace user passwd --scram", u.Name)
	default:
		a.add(Noted, KindRights, qualifiedName{}, "user %q has another password hash here, so its password may differ", u.Name)
	}
	if !slices.Equal(slices.Sorted(slices.Values(u.Tags)), slices.Compact(slices.Sorted(slices.Values(there.TagList())))) {
		a.add(Noted, KindRights, qualifiedName{}, "user %q has the tags %q here, and %q on the source", u.Name, u.Tags, there.TagList())
	}
	if ours, theirs := limitsIn(here.Limits), limitsIn(there.Limits); !maps.Equal(ours, theirs) {
		a.add(Noted, KindRights, qualifiedName{}, "user %q has the quotas %s here, and %s on the source", u.Name, here.Limits, cmp.Or(string(there.Limits), "{}"))
	}
}

// limitsIn reads a user's limits. A negative value means no limit.
func limitsIn(text json.RawMessage) (limits map[string]int64) {
	_ = json.Unmarshal(text, &limits) // RabbitMQ writes no limits as an empty list
	maps.DeleteFunc(limits, func(_ string, most int64) bool { return most < 0 })
	return limits
}

// permission blocks the promotion if the user may do less here with one of the resources than on the source.
func (a *audit) permission(vhost string, there admin.Permission, resources []string) {
	at := qualifiedName{vhost: vhost}
	here, exists := a.here.Permission(vhost, there.User)
	set, untranslatable := definitions.TranslatePermission(a.here, there)
	if !exists {
		uses := len(resources) > 0 && untranslatable != nil ||
			untranslatable == nil && slices.ContainsFunc([]string{set.Configure, set.Write, set.Read}, func(pattern string) bool {
				return len(noLongerAllowed(pattern, resources, func(string) bool { return false })) > 0
			})
		a.add(refusesIf(uses), KindRights, at, "user %q has a permission on the source, and none here", there.User)
		return
	}
	if untranslatable != nil {
		a.add(refusesIf(len(resources) > 0), KindRights, at, "the source's permission of user %q can't be compared: %v", there.User, untranslatable)
		return
	}
	ours := [...]string{here.Configure, here.Write, here.Read}
	for i, theirs := range [...]string{set.Configure, set.Write, set.Read} {
		action := catalog.Action(i)
		allows := func(name string) bool { return here.Allows(action, name) }
		if ours[i] == theirs {
			continue
		}
		if names := noLongerAllowed(theirs, resources, allows); len(names) > 0 {
			a.add(Refuses, KindRights, at, "user %q may %s %s on the source, but not here", there.User, action, quoted(names))
		} else {
			a.add(Noted, KindRights, at, "user %q has the %s pattern %q here, and %q on the source", there.User, action, ours[i], theirs)
		}
	}
	a.groups(here, there.Groups, set.Write, resources)
	if former := here.FormerWrite; here.Write == set.Write && former.Counts(chunk.Timestamp(a.now.UnixMilli())) {
		if names := noLongerAllowed(former.Pattern, resources, func(name string) bool { return here.Allows(catalog.Write, name) }); len(names) > 0 {
			a.add(Refuses, KindRights, at, "user %q could write to %s until %s, and can't here; give the permission back on the source if it only stopped publishers",
				there.User, quoted(names), time.UnixMilli(int64(former.Until)).UTC().Format(time.RFC3339))
		}
	}
}

// groups compares a user's limits on Kafka groups. A stopped consumer's group is not tied to a user, so any limit that
// differs from the source's may lock a reader out. RabbitMQ has no such groups.
func (a *audit) groups(here *catalog.Permission, groupsThere catalog.GroupPattern, writeThere string, resources []string) {
	limit := func(groups catalog.GroupPattern, write string) catalog.GroupPattern {
		if groups == "" || catalog.WritesEveryGroup(write) {
			return catalog.AllGroups
		}
		return groups
	}
	ours, theirs := limit(here.Groups, here.Write), limit(groupsThere, writeThere)
	if ours == theirs || len(a.feed.Source.Rabbit) > 0 || !admin.UsesKafka(a.here) {
		return
	}
	reads := slices.ContainsFunc(resources, func(name string) bool { return here.Allows(catalog.Read, name) })
	a.add(refusesIf(reads && ours.Limits() && theirs != catalog.NoGroups), KindRights, qualifiedName{vhost: here.VHost},
		"user %q may use the Kafka groups %q here, and %q on the source; make them equal with millrace permission set and --groups", here.User, ours, theirs)
}

// noLongerAllowed returns the names that a pattern of a permission matches, and that are no longer allowed.
func noLongerAllowed(pattern string, names []string, allowed func(string) bool) []string {
	matcher, err := regexp.Compile(pattern)
	if pattern == "" || err != nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !matcher.MatchString(name) || allowed(name) })
}

// topics compares a user's limits on routing keys. Nobody knows which keys are in use, so any
// limit that differs from the source's may lock the user out.
func (a *audit) topics(sourceVHost string, p *catalog.Permission) {
	at := qualifiedName{vhost: p.VHost}
	there := map[string]catalog.KeyPatterns{}
	for _, t := range a.there.all.Definitions.TopicPermissions {
		if t.VHost != sourceVHost || t.User != p.User || t.Exchange == nil {
			continue
		}
		there[*t.Exchange] = catalog.KeyPatterns{Write: t.Write, Read: t.Read}
		if _, limited := a.here.TopicPermission(p.VHost, p.User, *t.Exchange); !limited {
			a.add(Noted, KindRights, at, "user %q may use every key of %q here, and has a topic permission on the source", p.User, *t.Exchange)
		}
	}
	for t := range a.here.TopicPermissionsOf(p.VHost, p.User) {
		if keys, limited := there[t.Exchange]; !limited || keys != t.Keys {
			a.add(Refuses, KindRights, at, "user %q has a topic permission for %q here that the source does not have", p.User, t.Exchange)
		}
	}
}
