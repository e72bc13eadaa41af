package plan

import "testing"

func TestBrokenSupers(t *testing.T) {
	for _, row := range []struct {
		name, left, cluster string
		want                int
	}{
		{"all partitions are left", "s=a,b", "", 0},
		{"one is missing", "s=a", "", 1},
		{"the cluster has the remaining ones", "s=a", "s=a", 0},
		{"the cluster has all", "s=a", "s=a,b", 1},
	} {
		got := BrokenSupers(PartitionsOf(fileOf(t, "s=a,b")), PartitionsOf(fileOf(t, row.left)), PartitionsOf(fileOf(t, row.cluster)))
		if len(got) != row.want {
			t.Errorf("%s: got %v", row.name, got)
		}
	}
}

func TestConflictingSupers(t *testing.T) {
	for cluster, want := range map[string]int{"": 0, "s=a,b": 0, "s=a": 0, "s=a,c": 1, "shop:s=c": 0} {
		if got := ConflictingSupers(PartitionsOf(fileOf(t, "s=a,b")), PartitionsOf(fileOf(t, cluster))); len(got) != want {
			t.Errorf("the cluster has %q: got %v", cluster, got)
		}
	}
}

func TestSelection_InboundBindings(t *testing.T) {
	for _, row := range []struct {
		name, only, cluster, want string
		renamed                   bool
	}{
		{name: "the exchange has the other partition", only: "a", cluster: "s=b", want: "added"},
		{name: "it is gone", only: "a", want: "no exchange"},
		{name: "it has a new partition", only: "a", cluster: "s=b,c", want: "moves keys"},
		{name: "it is selected itself", only: "s", cluster: "s=b"},
		{name: "the stream gets another name", only: "a", cluster: "s=b", renamed: true},
	} {
		got := ""
		for _, b := range (Selection{Names: []string{row.only}}).InboundBindings(fileOf(t, "s=a,b"), fileOf(t, row.cluster), map[Key]bool{{"/", "a"}: !row.renamed}) {
			switch {
			case b.NoExchange:
				got += "no exchange"
			case b.MovesKeys:
				got += "moves keys"
			default:
				got += "added"
			}
		}
		if got != row.want {
			t.Errorf("%s: got %q", row.name, got)
		}
	}
}
