package terminal

import (
	"fmt"
	"sync"
	"time"
)

// progressEvery is how often a running command tells a person how far it is.
const progressEvery = 200 * time.Millisecond

// clearLine has a terminal begin its line anew.
const clearLine = "\r\033[K"

// progress writes one line over and over, on a terminal only.
type progress struct {
	stop chan struct{}
	done sync.WaitGroup
}

// ShowProgress calls line until End.
func ShowProgress(t *Terminal, line func() string) *progress {
	p := &progress{stop: make(chan struct{})}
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

// End takes the line away.
func (p *progress) End() {
	close(p.stop)
	p.done.Wait()
}
