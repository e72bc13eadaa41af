package terminal

import (
	"fmt"
	"sync"
	"time"
)

// progressEvery is how often the progress line is redrawn.
const progressEvery = 200 * time.Millisecond

// clearLine erases the terminal's current line.
const clearLine = "\r\033[K"

// Progress is a status line that is redrawn in place. It appears only on a terminal.
type Progress struct {
	stop chan struct{}
	done sync.WaitGroup
}

// ShowProgress keeps showing the result of line until End is called.
func ShowProgress(t *Terminal, line func() string) *Progress {
	p := &Progress{stop: make(chan struct{})}
	if !t.ErrTTY {
		return p
	}
	p.done.Go(func() {
		tick := time.NewTicker(progressEvery)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				fmt.Fprint(t.draw, clearLine)
				fmt.Fprint(t.Err, line())
			case <-p.stop:
				fmt.Fprint(t.draw, clearLine)
				return
			}
		}
	})
	return p
}

// End erases the progress line.
func (p *Progress) End() {
	close(p.stop)
	p.done.Wait()
}
