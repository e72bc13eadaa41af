package admin

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// unread is a client that does not read.
type unread struct {
	http.ResponseWriter
	goOn chan struct{}
}

func (u unread) Write(p []byte) (int, error) {
	<-u.goOn
	return len(p), nil
}

// Some answers are made at a time, and clients that do not read keep nobody waiting.
func TestTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all, ready, goOn := make(turns, 2), make(chan struct{}), make(chan struct{})
		var making, ended atomic.Int32
		r := &route{method: http.MethodGet, path: "/api/v1/streams", right: Tenant, handle: func(_ *Server, w http.ResponseWriter, _ *http.Request) error {
			making.Add(1)
			<-ready
			making.Add(-1)
			_, err := w.Write([]byte("answer"))
			return err
		}}
		for range 10 {
			go func() {
				_ = all.handle(nil, r, unread{httptest.NewRecorder(), goOn}, httptest.NewRequest("GET", r.path, nil))
				ended.Add(1)
			}()
		}
		for left := int32(10); left > 0; left-- {
			synctest.Wait()
			if making.Load() != min(2, left) || ended.Load() != 0 {
				t.Fatalf("%d answers are made at once and %d have ended; %d are left", making.Load(), ended.Load(), left)
			}
			ready <- struct{}{}
		}
		close(goOn)
		synctest.Wait()
		if ended.Load() != 10 || len(all) != 0 {
			t.Errorf("%d have ended, and %d turns are taken", ended.Load(), len(all))
		}
	})
}
