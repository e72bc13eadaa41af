package pipeline

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/millrace/millrace/integration/history"
	"github.com/millrace/millrace/internal/wait"
)

const (
	restartAfter = time.Second
	// logBytesMax bounds what is kept of a process's log.
	logBytesMax = 3000
)

// These say how a program is stopped.
var (
	errShutdown = errors.New("shut down")
	errKilled   = errors.New("killed")
)

// supervisor runs a program's process, and restarts it if it ends by itself.
type supervisor struct {
	program
	settings settings
	record   func(history.Step)

	cancel context.CancelCauseFunc // nil while the program is stopped
	done   chan struct{}
	log    string // of the last process; read it only while the program is stopped
}

func (s *supervisor) running() bool { return s.cancel != nil }

func (s *supervisor) start() {
	if s.running() {
		return
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	s.cancel = cancel
	s.done = make(chan struct{})
	go func() {
		defer close(s.done)
		for more := true; more; more = wait.Sleep(ctx, restartAfter) {
			if err := s.runProcess(ctx); ctx.Err() == nil {
				s.record(history.Step{Kind: history.Ended, Program: s.name, Error: fmt.Sprintf("%v: %s", err, s.log)})
			}
		}
	}()
}

// stop returns once all steps of the process are recorded.
func (s *supervisor) stop(how error) {
	if s.running() {
		s.cancel(how)
		<-s.done
		s.cancel = nil
	}
}

func (s *supervisor) runProcess(ctx context.Context) error {
	binary, err := os.Executable()
	var log strings.Builder
	process := exec.CommandContext(ctx, binary)
	process.Env = append(os.Environ(), settingsVariable+"="+string(encode(s.settings)), "GOMAXPROCS=1")
	process.Stderr = &log
	in, inErr := process.StdinPipe()
	out, outErr := process.StdoutPipe()
	process.Cancel = func() error {
		if errors.Is(context.Cause(ctx), errKilled) {
			return process.Process.Kill()
		}
		return in.Close()
	}
	if err := errors.Join(err, inErr, outErr); err != nil {
		return err
	}
	if err := process.Start(); err != nil {
		return err
	}
	for lines := bufio.NewScanner(out); lines.Scan(); {
		s.record(decode[history.Step](lines.Bytes()))
	}
	err = process.Wait()
	s.log = log.String()[max(0, log.Len()-logBytesMax):]
	return err
}
