package plan

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/cluster/catalog"
)

// This file decides which users and permissions a restore adds. If a cluster in use lacks one that the backup has,
// somebody has probably removed it on purpose. So only a new cluster gets them without --accept rights.

// IsNewCluster reports whether a cluster has just one user, and no streams but those of an unfinished run of this
// restore. origins has the origin of each stream that the restore creates.
//
// A cluster's id would not tell, because it changes in a takeover or a failover. Nor do the origins suffice: a cluster
// that was restored a year ago still has them. But a restore adds the users before it opens the last stream.
func IsNewCluster(cluster *backup.Catalog, origins map[Key]string) bool {
	var hasOpened, isRestoring bool
	for _, s := range cluster.Streams {
		if origin, isPlanned := origins[Key{s.VHost, s.Name}]; !isPlanned || origin != s.Origin {
			return false
		}
		isRestoring = isRestoring || s.Restoring
		hasOpened = hasOpened || s.Origin != UnsavedOrigin // streams without messages come before all others
	}
	hasFinished := hasOpened && !isRestoring
	return len(cluster.Definitions.Users) == 1 && !hasFinished
}

// HasDeleted reports whether a cluster's audit log has the deletion of a saved user. Such a cluster only looks new:
// an intruder may have deleted its streams before an operator deleted the intruder. New clusters often replace guest.
func HasDeleted(events []admin.Event, saved []definitions.User) bool {
	users := IndexBy(saved, nameOf)
	return slices.ContainsFunc(events, func(e admin.Event) bool {
		_, isSaved := users[e.Name]
		return e.Action == catalog.UserDeletion && isSaved && e.Name != definitions.Guest
	})
}

// MergeAccess changes a backup's definitions so that importing them only adds to the cluster's. It returns the entries in
// which the two differ.
func MergeAccess(f, cluster *definitions.File, addsRights bool) (kept []definitions.Entry) {
	if addsRights {
		completeGroups(cluster, f)
	}
	return preferExisting(f, cluster)
}

func preferExisting(f, existing *definitions.File) (kept []definitions.Entry) {
	keep := func(differs bool, kind, vhost, name string) {
		if differs {
			kept = append(kept, definitions.Entry{Kind: kind, VHost: vhost, Name: name, Reason: "it exists and is kept, although the backup's may differ"})
		}
	}
	vhosts := IndexBy(existing.VHosts, func(v definitions.VHost) string { return v.Name })
	for _, v := range f.VHosts {
		// An existing virtual host gets only the metadata that it lacks.
		maps.DeleteFunc(v.Metadata, func(key string, _ json.RawMessage) bool { return vhosts[v.Name].Metadata[key] != nil })
	}
	users := IndexBy(existing.Users, func(u definitions.User) string { return u.Name })
	for i, u := range f.Users {
		if old, ok := users[u.Name]; ok {
			limits, differ := mergeLimits(u.Limits, old.Limits)
			keep(differ || !u.SamePassword(old) || !bytes.Equal(u.Tags, old.Tags), "user", "", u.Name)
			f.Users[i] = definitions.User{Name: u.Name, Tags: old.Tags, Limits: limits} // without a hash, the import keeps the existing password
		}
	}
	permissions := IndexBy(existing.Permissions, func(p admin.Permission) Key { return Key{p.VHost, p.User} })
	for i, p := range f.Permissions {
		if old, ok := permissions[Key{p.VHost, p.User}]; ok {
			keep(p != old, "permission", p.VHost, p.User)
			f.Permissions[i] = old
		}
	}
	topics := IndexBy(existing.TopicPermissions, definitions.TopicPermission.Key)
	for i, p := range f.TopicPermissions {
		if old, ok := topics[p.Key()]; ok {
			keep(p.Write != old.Write || p.Read != old.Read, definitions.TopicPermissionKind, p.VHost, p.Entry().Name)
			f.TopicPermissions[i] = old
		}
	}
	vhostLimits := IndexBy(existing.Parameters, func(p definitions.Parameter) Key { return Key{p.VHost, p.Component} })
	for i, p := range f.Parameters {
		limits, differ := mergeLimits(p.Value, vhostLimits[Key{p.VHost, p.Component}].Value)
		keep(differ, "limit of virtual host", "", p.VHost)
		f.Parameters[i].Value = limits
	}
	return kept
}

// mergeLimits adds saved limits to the existing ones, and reports whether one has two values.
func mergeLimits(saved, existing json.RawMessage) (merged json.RawMessage, differ bool) {
	var from, old map[string]int64
	if json.Unmarshal(saved, &from) != nil || json.Unmarshal(existing, &old) != nil || from == nil {
		return saved, false // one side has no limits
	}
	for name, value := range from {
		if now, ok := old[name]; ok && now != value {
			differ = true
		}
	}
	maps.Copy(from, old)
	merged, _ = json.Marshal(from) // numbers always encode
	return merged, differ
}

// completeGroups gives the saved groups pattern to each permission of a cluster that lacks only that, so that
// preferExisting keeps it. A new cluster's definitions.file may be older than the pattern.
func completeGroups(cluster, saved *definitions.File) {
	withoutGroups := IndexBy(saved.Permissions, func(p admin.Permission) admin.Permission {
		p.Groups = ""
		return p
	})
	for i, p := range cluster.Permissions {
		if whole, lacksGroups := withoutGroups[p]; lacksGroups {
			cluster.Permissions[i] = whole
		}
	}
}

// KeepExistingRights removes the users and permissions that a cluster lacks from a backup's definitions.
func KeepExistingRights(f, cluster *definitions.File) {
	f.Users = keepCommon(f.Users, cluster.Users, nameOf)
	f.Permissions = keepCommon(f.Permissions, cluster.Permissions, func(p admin.Permission) Key { return Key{p.VHost, p.User} })
	f.TopicPermissions = keepCommon(f.TopicPermissions, cluster.TopicPermissions, definitions.TopicPermission.Key)
}

func keepCommon[T any, K comparable](list, others []T, keyOf func(T) K) []T {
	index := IndexBy(others, keyOf)
	return slices.DeleteFunc(list, func(item T) bool {
		_, isCommon := index[keyOf(item)]
		return !isCommon
	})
}

// IsRight reports whether an entry is a user or a permission.
func IsRight(e definitions.Entry) bool {
	return e.Kind == "user" || e.Kind == "permission" || e.Kind == definitions.TopicPermissionKind
}

// AccessOf returns the virtual hosts, users, permissions and limits.
func AccessOf(f *definitions.File) *definitions.File {
	return &definitions.File{VHosts: f.VHosts, Users: f.Users, Permissions: f.Permissions, TopicPermissions: f.TopicPermissions, Parameters: f.Parameters}
}

// SplitRights returns the users among some entries, and the permissions that belong to other users.
func SplitRights(f *definitions.File, entries []definitions.Entry) (users []definitions.User, permissions []definitions.Entry) {
	others := IndexBy(f.Users, nameOf)
	for _, e := range entries {
		if e.Kind == "user" {
			users = append(users, others[e.Name])
			delete(others, e.Name)
		}
	}
	for _, e := range entries {
		_, isOfOther := others[e.Name]
		if e.Kind == "permission" && isOfOther {
			permissions = append(permissions, e)
		}
	}
	return users, permissions
}

// Strangers returns the users of the cluster that the backup lacks, such as a new cluster's guest.
func Strangers(f, cluster *definitions.File) []definitions.User {
	saved := IndexBy(f.Users, nameOf)
	return slices.DeleteFunc(slices.Clone(cluster.Users), func(u definitions.User) bool {
		_, isSaved := saved[u.Name]
		return isSaved
	})
}

// WithoutWidened leaves out the permissions that a node of release 0.10 would widen, because it ignores their groups patterns.
func WithoutWidened(f *definitions.File) (_ *definitions.File, refused []definitions.Entry) {
	rest := *f
	rest.Permissions = nil
	for _, p := range f.Permissions {
		if !p.LimitsGroups() {
			rest.Permissions = append(rest.Permissions, p)
			continue
		}
		reason := "it limits the user's Kafka groups, which needs release 0.11 on all nodes"
		refused = append(refused, definitions.Entry{Kind: "permission", VHost: p.VHost, Name: p.User, Outcome: definitions.Skipped, Reason: reason})
	}
	return &rest, refused
}

func nameOf(u definitions.User) string { return u.Name }
