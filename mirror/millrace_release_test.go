package mirror

import (
	"errors"
	"io"
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/millrace/millrace/admin"
)

// The rows are the stages of a source's upgrade.
func TestSource_isRefusedUntilItsLastNodeIsUpgraded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var status int
		var body string
		s := sourceInMemory(t, func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			_, _ = io.WriteString(w, body)
		})
		s.newEnough.Store(false)
		for _, row := range []struct {
			name   string
			status int
			body   string
			want   error
		}{
			{"an old node", http.StatusNoContent, "", errOldSource},
			{"a starting node", http.StatusServiceUnavailable, "", admin.ErrSource},
			{"a new node beside an old one", http.StatusOK, `{}`, errOldSource},
			{"the last node is upgraded", http.StatusOK, `{"packed": true}`, nil},
			{"it is not asked again", http.StatusServiceUnavailable, "", nil},
		} {
			status = row.status
			body = row.body
			if err := s.refuseOldSource(t.Context()); !errors.Is(err, row.want) {
				t.Errorf("%s: got %v, want %v", row.name, err, row.want)
			}
		}
	})
}
