package plan

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/password"
)

func TestIsNewCluster(t *testing.T) {
	origins := map[Key]string{{"/", "a"}: "A", {"/", "b"}: "B", {"/", "empty"}: UnsavedOrigin}
	opened := backup.Stream{VHost: "/", Name: "a", Origin: "A"}
	restoring := backup.Stream{VHost: "/", Name: "b", Origin: "B", Restoring: true}
	for name, c := range map[string]struct {
		users   int
		streams []backup.Stream
		want    bool
	}{
		"just founded":                         {users: 1, want: true},
		"with a second user":                   {users: 2},
		"with a stream of its own":             {users: 1, streams: []backup.Stream{{VHost: "/", Name: "own"}}},
		"with a stream of the same name":       {users: 1, streams: []backup.Stream{{VHost: "/", Name: "a"}, restoring}},
		"interrupted":                          {users: 1, streams: []backup.Stream{opened, restoring}, want: true},
		"interrupted after an empty stream":    {users: 1, streams: []backup.Stream{{VHost: "/", Name: "empty", Origin: UnsavedOrigin}}, want: true},
		"interrupted in another backup":        {users: 1, streams: []backup.Stream{{VHost: "/", Name: "b", Origin: "C", Restoring: true}}},
		"restored earlier, and lacks a stream": {users: 1, streams: []backup.Stream{opened}},
	} {
		cluster := &backup.Catalog{Streams: c.streams, Definitions: &definitions.File{Users: make([]definitions.User, c.users)}}
		if got := IsNewCluster(cluster, origins); got != c.want {
			t.Errorf("R7: %s: got %v", name, got)
		}
	}
}

// randomRights returns a cluster with some of three users, and some of their permissions.
func randomRights(random *rand.Rand) *catalog.State {
	state := catalog.New()
	do := func(body catalog.Body) { state, _, _ = state.Do(catalog.Command{Body: body}) }
	pick := func(texts ...string) string { return texts[random.IntN(len(texts))] }
	do(&catalog.PutNode{ID: "n1", Disk: "d", Version: catalog.ReleaseOf(catalog.Version)})
	do(&catalog.RaiseVersion{To: catalog.Version})
	for range 12 {
		user := pick("ada", "eve", "guest")
		vhost := pick("/", "shop")
		do([]catalog.Body{
			&catalog.CreateVHost{Name: vhost},
			&catalog.PutUser{Name: user, Hash: pick("", password.GuestHash), Tags: []string{pick("monitoring", "administrator")}},
			&catalog.SetPermission{VHost: vhost, User: user, Configure: pick("", ".*"), Write: pick("^a", ".*"), Read: pick("^a", ".*")},
			&catalog.SetTopicPermission{Permission: catalog.TopicPermission{VHost: vhost, User: user, Exchange: "amq.topic", Keys: catalog.KeyPatterns{Write: pick("^k", ".*")}}},
		}[random.IntN(4)])
	}
	return state
}

func TestKeepExistingRights_changesNoRight(t *testing.T) {
	rightsOf := func(state *catalog.State) string {
		f := definitions.Export(state)
		text, err := json.Marshal([]any{f.Users, f.Permissions, f.TopicPermissions})
		return fmt.Sprint(string(text), err)
	}
	for seed := range uint64(500) {
		random := rand.New(rand.NewPCG(seed, 1))
		saved := definitions.Export(randomRights(random))
		cluster := randomRights(random)
		KeepExistingRights(saved, definitions.Export(cluster))
		preferExisting(saved, definitions.Export(cluster))
		after := definitions.NewPlan(AccessOf(saved), cluster, definitions.Options{}).After()
		if got, want := rightsOf(after), rightsOf(cluster); got != want {
			t.Fatalf("R7: seed %d: the rights are\n%s\nand were\n%s", seed, got, want)
		}
	}
}

func TestHasDeleted(t *testing.T) {
	saved := []definitions.User{{Name: "ada"}, {Name: definitions.Guest}}
	for user, want := range map[string]bool{"ada": true, "eve": false, definitions.Guest: false} {
		var event admin.Event
		event.Action = catalog.UserDeletion
		event.Name = user
		if got := HasDeleted([]admin.Event{event}, saved); got != want {
			t.Errorf("R7: %s was deleted: got %v", user, got)
		}
	}
}

func TestMergeAccess(t *testing.T) {
	saved := admin.Permission{User: "ada", VHost: "/", Read: ".*", Groups: "^own"}
	withoutGroups := admin.Permission{User: "ada", VHost: "/", Read: ".*"}
	narrower := admin.Permission{User: "ada", VHost: "/", Read: "^a"}
	for _, row := range []struct {
		name           string
		existing, want admin.Permission
		addsRights     bool
		kept           int
	}{
		{"the same", saved, saved, true, 0},
		{"another user's", admin.Permission{User: "eve", VHost: "/"}, saved, true, 0},
		{"a narrower one stays", narrower, narrower, true, 1},
		{"a new cluster gets the groups", withoutGroups, saved, true, 0},
		{"one in use does not", withoutGroups, withoutGroups, false, 1},
	} {
		f := &definitions.File{Permissions: []admin.Permission{saved}}
		kept := MergeAccess(f, &definitions.File{Permissions: []admin.Permission{row.existing}}, row.addsRights)
		if f.Permissions[0] != row.want || len(kept) != row.kept {
			t.Errorf("R7: %s: got %+v, kept %v", row.name, f.Permissions, kept)
		}
	}
}

func TestWithoutWidened(t *testing.T) {
	for p, want := range map[admin.Permission]int{{Write: "^orders$"}: 0, {Write: "^orders$", Groups: "^own"}: 1} {
		if rest, refused := WithoutWidened(&definitions.File{Permissions: []admin.Permission{p}}); len(refused) != want || len(rest.Permissions) != 1-want {
			t.Errorf("%+v: refused %v", p, refused)
		}
	}
}
