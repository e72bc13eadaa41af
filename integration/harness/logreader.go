package harness

import (
	"bytes"
	"io"
)

// logReader takes a process's standard error, and can stop reading as a stalled log collector does.
type logReader struct {
	to    io.Writer
	stops chan logStop
	ended chan struct{} // closed when the process has ended
}

type logStop struct{ reached, released chan struct{} }

func (r *logReader) Write(p []byte) (int, error) {
	select {
	case stop := <-r.stops:
		close(stop.reached)
		select {
		case <-stop.released:
		case <-r.ended:
		}
	default:
	}
	_, err := r.to.Write(bytes.ReplaceAll(p, []byte{0}, nil)) // zeros have filled the pipe
	return len(p), err
}
