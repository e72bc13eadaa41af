package mirror

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/admin"
)

// The switch's own requests wait out a silent source. The question for a note must not add a second such wait.
func TestSwitch_noteGivesUpOnASilentSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &switcher{
			r:      &admin.Request{Request: httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", nil)},
			source: sourceInMemory(t, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }),
		}
		began := time.Now()
		w.noteKafka()
		if took := time.Since(began); took != noteTimeout {
			t.Errorf("the note delays the switch by %v, want %v", took, noteTimeout)
		}
	})
}
