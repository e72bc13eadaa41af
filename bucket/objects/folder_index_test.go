package objects

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestIndexes_areBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x, readings := &newFolder("/unused").indexes, 0
		get := func(dir string, timeout time.Duration, want int) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			_, _ = x.get(ctx, dir, Settled{}, nil, func(ctx context.Context) ([]string, error) {
				readings++
				time.Sleep(time.Minute)
				return make([]string, indexNamesMax/2+1), ctx.Err()
			})
			synctest.Wait()
			if readings != want {
				t.Errorf("%d readings, want %d", readings, want)
			}
		}
		get("a/", time.Second, 1)
		get("a/", time.Hour, 1) // the reading has outlived its first caller
		get("a/", time.Hour, 1)
		get("b/", time.Hour, 2)
		get("a/", time.Hour, 3)
		time.Sleep(indexLife + time.Second)
		get("a/", time.Hour, 4)
	})
}
