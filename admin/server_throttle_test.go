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
func TestThrottle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all, ready, goOn := make(throttle, 2), make(chan struct{}), make(chan struct{})
		var making, ended atomic.Int32
		route := &Route{Method: http.MethodGet, Path: "/api/v1/streams", Right: Tenant}
		for range 10 {
			go func() {
				r := &Request{Request: httptest.NewRequest("GET", route.Path, nil), writer: unread{httptest.NewRecorder(), goOn}}
				release, _ := all.acquire(route, r)
				making.Add(1)
				<-ready
				making.Add(-1)
				_ = r.respond("answer", nil)
				release()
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
			t.Errorf("%d have ended, and %d slots are taken", ended.Load(), len(all))
		}
	})
}
