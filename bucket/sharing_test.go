package bucket

import (
	"context"
	"errors"
	"io/fs"
	"testing"
	"testing/synctest"
	"time"
)

func TestSharingWatch_reportsALeaseThatStaysMissing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w sharingWatch
		results := make(chan error)
		go w.run(t.Context(), time.Second, func(context.Context) error { return <-results })
		for i, step := range []struct{ found, reported error }{{fs.ErrNotExist, nil}, {fs.ErrNotExist, fs.ErrNotExist}, {nil, nil}} {
			results <- step.found
			synctest.Wait()
			if !errors.Is(w.err(), step.reported) {
				t.Errorf("check %d: %v", i+1, w.err())
			}
		}
	})
}
