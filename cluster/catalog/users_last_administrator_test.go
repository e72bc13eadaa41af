package catalog

import (
	"testing"
)

func TestAdministrators_oneCanAlwaysLogIn(t *testing.T) {
	administrator := []string{AdministratorTag}
	cluster := func(version int) *world {
		w := newWorld(t)
		w.ok(&PutNode{ID: "n1", Disk: "d", Version: ReleaseOf(version)})
		w.ok(&RaiseVersion{To: version})
		w.ok(&PutUser{Name: "ada", Hash: "h", Tags: administrator})
		w.ok(&PutUser{Name: "bob", Hash: "h", Tags: administrator})
		w.ok(&PutUser{Name: "no password", Tags: administrator})
		w.ok(&PutUser{Name: "a:colon", Hash: "h", Tags: administrator})
		w.ok(&PutUser{Name: "no tag", Hash: "h"})
		return w
	}
	for _, change := range []func(name string) Body{
		func(name string) Body { return &DeleteUser{Name: name} },
		func(name string) Body { return &ChangeUser{Name: name, Hash: new("")} },
		func(name string) Body { return &ChangeUser{Name: name, Tags: &[]string{"monitoring"}} },
		func(name string) Body { return &PutUser{Name: name, Tags: administrator} },
		func(name string) Body { return &PutUser{Name: name, Hash: "h"} },
	} {
		w := cluster(Release03)
		w.ok(change("ada"))
		w.refused(change("bob"), ErrUnsafe)
		w.refused(&PutUser{Name: "bob", New: true}, ErrUserExists)
		w.ok(&ChangeUser{Name: "bob", Hash: new("another")})
		w.ok(change("no password"))

		old := cluster(Release02)
		old.ok(change("ada"))
		old.ok(change("bob")) // their logs mean what they meant
	}
}
