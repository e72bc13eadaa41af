package backups

import (
	"bytes"
	"encoding/json"
	"maps"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
)

// preferExisting changes a backup's definitions so that importing them only adds to the
// cluster's. It returns the entries in which the two differ.
func preferExisting(f, existing *definitions.File) (kept []definitions.Entry) {
	keep := func(differs bool, kind, vhost, name string) {
		if differs {
			kept = append(kept, definitions.Entry{Kind: kind, VHost: vhost, Name: name, Reason: "it exists and is kept, although the backup's may differ"})
		}
	}
	vhosts := indexBy(existing.VHosts, func(v definitions.VHost) string { return v.Name })
	for _, v := range f.VHosts {
		// An existing virtual host gets only the metadata that it lacks.
		maps.DeleteFunc(v.Metadata, func(key string, _ json.RawMessage) bool { return vhosts[v.Name].Metadata[key] != nil })
	}
	users := indexBy(existing.Users, func(u definitions.User) string { return u.Name })
	for i, u := range f.Users {
		if old, ok := users[u.Name]; ok {
			limits, differ := mergeLimits(u.Limits, old.Limits)
			keep(differ || !u.SamePassword(old) || !bytes.Equal(u.Tags, old.Tags), "user", "", u.Name)
			f.Users[i] = definitions.User{Name: u.Name, Tags: old.Tags, Limits: limits} // without a hash, the import keeps the existing password
		}
	}
	permissions := indexBy(existing.Permissions, func(p admin.Permission) key { return key{p.VHost, p.User} })
	for i, p := range f.Permissions {
		if old, ok := permissions[key{p.VHost, p.User}]; ok {
			keep(p != old, "permission", p.VHost, p.User)
			f.Permissions[i] = old
		}
	}
	topics := indexBy(existing.TopicPermissions, definitions.TopicPermission.Key)
	for i, p := range f.TopicPermissions {
		if old, ok := topics[p.Key()]; ok {
			keep(p.Write != old.Write || p.Read != old.Read, definitions.TopicPermissionKind, p.VHost, p.Entry().Name)
			f.TopicPermissions[i] = old
		}
	}
	vhostLimits := indexBy(existing.Parameters, func(p definitions.Parameter) key { return key{p.VHost, p.Component} })
	for i, p := range f.Parameters {
		limits, differ := mergeLimits(p.Value, vhostLimits[key{p.VHost, p.Component}].Value)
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

func indexBy[K comparable, V any](list []V, keyOf func(V) K) map[K]V {
	index := make(map[K]V, len(list))
	for _, v := range list {
		index[keyOf(v)] = v
	}
	return index
}
