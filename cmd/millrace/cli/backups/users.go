package backups

import (
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/cluster/catalog"
)

// noteAccess names the users and permissions that a restore brings back. Somebody may have
// removed them on purpose since the backup.
func (r *restore) noteAccess(created []definitions.Entry) {
	saved := indexBy(r.definitions.Users, nameOf)
	var users []definitions.User
	for _, e := range created {
		if e.Kind == "user" {
			users = append(users, saved[e.Name])
			delete(saved, e.Name)
		}
	}
	if len(users) > 0 {
		r.note("the restore creates these users with their saved passwords, unless you add --skip-users: %s", listUsers(users))
	}
	for _, e := range created {
		if _, exists := saved[e.Name]; exists && e.Kind == "permission" {
			r.note("the existing user %q gets its saved permission in %q", e.Name, e.VHost)
		}
	}
}

// withholdPermissions leaves out a user's permission if the cluster refuses that user's topic permission, because the
// user could otherwise use any routing key. Newer nodes do that themselves, so this matters only for release 0.3 and
// earlier, whose reports name a topic permission by its user alone. It returns the entries that the restore still
// creates.
func (r *restore) withholdPermissions(created, refused []definitions.Entry) (left []definitions.Entry) {
	unlimited := map[key]bool{}
	for _, e := range refused {
		if e.Kind == definitions.TopicPermissionKind {
			unlimited[key{e.VHost, e.Name}] = true
		}
	}
	r.definitions.Permissions = slices.DeleteFunc(r.definitions.Permissions, func(p admin.Permission) bool { return unlimited[key{p.VHost, p.User}] })
	for _, e := range created {
		if e.Kind == "permission" && unlimited[key{e.VHost, e.Name}] {
			r.refuse(definitions.Entry{Kind: e.Kind, VHost: e.VHost, Name: e.Name, Outcome: definitions.Skipped, Reason: definitions.WouldWiden})
		} else {
			left = append(left, e)
		}
	}
	return left
}

// noteStrangers names the users of the cluster that the backup lacks, such as a new cluster's guest.
func (r *restore) noteStrangers(cluster *definitions.File) {
	saved := indexBy(r.definitions.Users, nameOf)
	var users []definitions.User
	for _, u := range cluster.Users {
		if _, ok := saved[u.Name]; !ok {
			users = append(users, u)
			r.report.Strangers = append(r.report.Strangers, u.Name)
		}
	}
	if len(users) > 0 {
		r.note("the backup lacks these users, and they stay until you run millrace user delete: %s", listUsers(users))
	}
}

func nameOf(u definitions.User) string { return u.Name }

func listUsers(users []definitions.User) string {
	names := make([]string, len(users))
	for i, u := range users {
		names[i] = strconv.Quote(u.Name)
		if slices.Contains(u.TagList(), catalog.AdministratorTag) {
			names[i] += " (administrator)"
		}
	}
	return strings.Join(names, ", ")
}
