package catalog

import "testing"

func TestUniqueID(t *testing.T) {
	const want = "5FHgGHzcI-JmkhazIUTw4w" // clients remember it, so no release may compute another
	primary := newWorld(t)
	for _, change := range []Body{&RaiseVersion{To: Release09}, &DeleteVHost{Name: "/"}, &RaiseVersion{To: Version}} {
		primary.ok(change)
		restored, err := Restore(primary.state.Encode())
		if err != nil {
			t.Fatal(err)
		}
		if got := restored.UniqueID("c"); got != want {
			t.Errorf("after %s, the id is %s, want %s", change.kind(), got, want)
		}
	}
	standby := newWorld(t)
	standby.now++
	standby.ok(&RaiseVersion{To: Release09})
	if standby.state.UniqueID("c") == want {
		t.Error("two clusters whose certificates name one cluster share their id")
	}
}
