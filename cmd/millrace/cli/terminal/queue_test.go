package terminal

import (
	"bytes"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
)

func TestQueue_dropsAndCountsBehindAFullPipe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		q := &Queue{To: w}
		q.Resumed = func(dropped uint64) { fmt.Fprint(q, "dropped ", dropped) }
		var want []byte
		for i := range byte(8) {
			line := bytes.Repeat([]byte{'a' + i}, queueBytesMax/4)
			_, _ = q.Write(line)
			synctest.Wait()
			if i < 5 { // one is in the pipe
				want = append(want, line...)
			}
		}
		go func() {
			q.Flush(t.Context())
			w.Close()
		}()
		if got, _ := io.ReadAll(r); string(got) != string(want)+"dropped 3" || q.Dropped() != 3 {
			t.Errorf("got %d bytes that end in %q", len(got), got[len(got)-12:])
		}
	})
}
