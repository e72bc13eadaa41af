package whole

import (
	"bytes"
	"fmt"
	"io"
	"sync"
	"time"
)

// sharedLog holds the lines of all nodes and of the operator, who can wait for one.
type sharedLog struct {
	mu      sync.Mutex // guards all below
	to      io.Writer
	matches func(line []byte) bool // nil while nobody waits
	matched chan struct{}
}

func (l *sharedLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.matches != nil && l.matches(line) {
		l.matches = nil
		close(l.matched)
	}
	return l.to.Write(line)
}

func (l *sharedLog) say(text string) {
	fmt.Fprintln(l, time.Now().Format("04:05.000"), "=====", text)
}

// await returns right after the first line that matches, or after a timeout.
func (l *sharedLog) await(timeout time.Duration, matches func(line []byte) bool) {
	matched := make(chan struct{})
	l.mu.Lock()
	l.matches = matches
	l.matched = matched
	l.mu.Unlock()
	select {
	case <-matched:
	case <-time.After(timeout):
	}
}

// nthLineWith matches the n-th line that contains a text.
func nthLineWith(text string, n int) func([]byte) bool {
	return func(line []byte) bool {
		if bytes.Contains(line, []byte(text)) {
			n--
		}
		return n == 0
	}
}

// processLog drops the lines that a process writes after its death.
type processLog struct {
	log     *sharedLog
	process *process
}

func (l processLog) Write(line []byte) (int, error) {
	if l.process.life.Err() != nil {
		return len(line), nil
	}
	l.process.founding.read(line)
	return l.log.Write(line)
}
