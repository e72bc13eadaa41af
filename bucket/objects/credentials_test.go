package objects

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

func FuzzCredentials(f *testing.F) {
	f.Add("aws_access_key_id=a\naws_secret_access_key=b")
	f.Fuzz(func(t *testing.T, text string) {
		v, ok := parseCredentials(text, defaultProfile)
		if ok && (!strings.Contains(text, v.AccessKeyID) || strings.Contains(v.AccessKeyID+v.SecretAccessKey+v.SessionToken, "\n")) {
			t.Errorf("%q gives %+v", text, v)
		}
	})
}

// mockRole always wants a renewal, and may fail it.
type mockRole struct {
	credentials.Provider
	err   error
	asked int
}

func (*mockRole) IsExpired() bool { return true }

func (m *mockRole) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	m.asked++
	return credentials.Value{AccessKeyID: "id", Expiration: time.Now().Add(time.Hour)}, m.err
}

func TestRenewing_keepsValidKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		role, down := new(mockRole), errors.New("down")
		keys := credentials.New(&renewingCredentials{source: role})
		for i, step := range []struct {
			after        time.Duration
			answer, want error
			asked        int
		}{{0, down, down, 1}, {0, nil, nil, 2}, {50 * time.Minute, down, nil, 3}, {time.Second, down, nil, 3}, {10 * time.Minute, down, down, 4}, {0, nil, nil, 5}} {
			time.Sleep(step.after)
			role.err = step.answer
			if v, err := keys.GetWithContext(nil); !errors.Is(err, step.want) || (v.AccessKeyID == "id") != (err == nil) || role.asked != step.asked {
				t.Errorf("step %d: %+v, %v, after %d renewals", i, v, err, role.asked)
			}
		}
	})
}
