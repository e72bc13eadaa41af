package remote

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/millrace/millrace/admin"
)

// A command knows a refusal by its code, whatever words a release has for it.
func TestRefusal_isKnownByItsCode(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		status  int
		failure admin.Failure
		want    error
	}{
		{http.StatusConflict, admin.Failure{Code: "stream_empty", Message: "any words"}, ErrStreamEmpty},
		{http.StatusServiceUnavailable, admin.Failure{Code: "not_led", Message: "other words", Cause: "handing_over"}, ErrHandingOver},
		{http.StatusServiceUnavailable, admin.Failure{Code: "not_led", Message: "no leader"}, nil},
	} {
		w := httptest.NewRecorder()
		w.WriteHeader(row.status)
		if err := json.NewEncoder(w).Encode(row.failure); err != nil {
			t.Fatal(err)
		}
		if got := errors.Unwrap(refusal(w.Result())); !errors.Is(got, row.want) {
			t.Errorf("%+v: got %v, want %v", row.failure, got, row.want)
		}
	}
}
