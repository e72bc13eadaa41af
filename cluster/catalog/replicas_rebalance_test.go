package catalog

import "testing"

func TestBalancing_isTheDefaultOnlyInANewCluster(t *testing.T) {
	founded := newWorld(t)
	founded.ok(founded.state.Raise())
	if restored, err := Restore(founded.state.Encode()); err != nil || !restored.Balancing().ByDefault {
		t.Errorf("a new cluster does not balance: %v", err)
	}
	for _, from := range []int{Release01, Release02, Release03} {
		upgraded := newWorld(t)
		upgraded.ok(&RaiseVersion{To: from})
		upgraded.ok(&PutNode{ID: "n1", Disk: "d", Version: ReleaseOf(Version)})
		upgraded.ok(upgraded.state.Raise())
		if upgraded.state.Balancing().ByDefault {
			t.Errorf("a cluster of %s balances after its upgrade", ReleaseOf(from))
		}
	}
}

func TestOrderBalance_takesPlacedStreamsBack(t *testing.T) {
	w := newWorld04(t, "n1", "n2")
	w.ok(&AddReplicas{[]Added{{Stream: w.led("s", "n1").Incarnation, Node: "n2"}}})
	w.ok(&OrderBalance{})
	first := w.state.Balancing().Order
	if first == 0 || w.get("s").Copies.Placed {
		t.Errorf("the order is %d, and the stream has %+v", first, w.get("s").Copies)
	}
	w.ok(&OrderBalance{})
	w.ok(&EndBalance{first})
	second := w.state.Balancing().Order
	w.ok(&EndBalance{second})
	if second == 0 || w.state.Balancing().Order != 0 {
		t.Errorf("the end of the first order leaves %d, and that of the second %d", second, w.state.Balancing().Order)
	}
}
