package catalog

import (
	"errors"
	"testing"
)

func TestResumeTag_waitsForTheUpgrade(t *testing.T) {
	tags := []string{ResumeTag}
	for version, want := range map[int]error{Release05: ErrOldMember, Release06: nil} {
		w := newWorld(t)
		w.ok(&PutNode{ID: "n1", Disk: "d", Version: ReleaseOf(version)})
		w.ok(&RaiseVersion{To: version})
		w.ok(&PutUser{Name: "plain"})
		w.ok(&PutUser{Name: "imported", Tags: tags})
		for body, want := range map[Body]error{
			&PutUser{Name: "new", Tags: tags}:             want,
			&ChangeUser{Name: "plain", Tags: &tags}:       want,
			&ChangeUser{Name: "imported", Hash: new("h")}: nil,
		} {
			if err := w.state.Permits(Command{Body: body}); !errors.Is(err, want) {
				t.Errorf("version %d, %+v: got %v, want %v", version, body, err, want)
			}
		}
	}
}
