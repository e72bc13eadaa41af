package catalog

import (
	"errors"
	"testing"
)

func TestPermits_pbkdf2HashesWaitForEveryNode(t *testing.T) {
	newer, older := "$rabbit-pbkdf2_sha256$AAAA", "$rabbit-sha256$AAAA"
	for release, want := range map[string]error{"0.2.0": ErrOldMember, "0.3.0": nil} {
		s, _, _ := New().Do(Command{Body: &PutNode{ID: "n1", Disk: "d", Version: release}})
		s, _, _ = s.Do(Command{Body: s.Raise()})
		for body, want := range map[Body]error{
			&PutUser{Name: "ann", Hash: newer}: want, &ChangeUser{Name: "ann", Hash: &newer}: want,
			&PutUser{Name: "ann", Hash: older}: nil, &ChangeUser{Name: "ann"}: nil,
		} {
			if err := s.CheckCommand(Command{Body: body}); !errors.Is(err, want) {
				t.Errorf("%s: %+v: %v, want %v", release, body, err, want)
			}
		}
	}
}
