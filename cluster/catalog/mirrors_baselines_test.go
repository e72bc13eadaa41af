package catalog

import "testing"

func TestBaselines_lastUntilThePromotion(t *testing.T) {
	w := mirrorWorld(t)
	want := Baseline{Item: Item{Kind: UserItem, Name: "ann"}, Here: "h", Ignored: true}
	record := &RecordBaselines{Feed: "all", Baselines: []Baseline{want}, From: "a"}
	w.refused(record, ErrFeedMissing)
	w.ok(wholeFeed("all"))
	w.ok(record)
	w.ok(&DeleteFeed{Name: "all"})
	restored, err := Restore(w.state.Encode())
	if err != nil {
		t.Fatal(err)
	}
	if got, _ := restored.Baseline(want.Item); got != want || restored.CopiedFrom() != "a" {
		t.Errorf("a snapshot has %+v from %q", got, restored.CopiedFrom())
	}
	w.ok(wholeFeed("all"))
	w.ok(&DeleteFeed{Name: "all", Promoted: true})
	if _, stays := w.state.Baseline(want.Item); stays || w.state.CopiedFrom() != "" {
		t.Error("a promoted cluster remembers its source")
	}
}
