package catalog

import (
	"strconv"
	"testing"

	"github.com/millrace/millrace/internal/scaletest"
	"github.com/millrace/millrace/segstore/chunk"
)

// A cluster takes its last stream, and refuses one more.
func TestCreateStreams_most(t *testing.T) {
	scaletest.FullOnly(t)
	t.Parallel()
	w := newWorld(t, "n1")
	make := func(first, n int) *CreateStreams {
		c := &CreateStreams{}
		for i := first; i < first+n; i++ {
			s := newStream(strconv.Itoa(i), "n1")
			s.Incarnation = chunk.Incarnation(i + 1)
			c.Streams = append(c.Streams, s)
		}
		return c
	}
	w.ok(make(0, StreamsMax))
	w.refused(make(StreamsMax, 1), ErrLimit)
}
