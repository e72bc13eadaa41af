package harness

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"
)

// BlockLog stops reading the node's standard error and fills the pipe, until unblock is called or the node ends.
func (n *Node) BlockLog() (unblock func(), err error) {
	pipe, err := syscall.Open(fmt.Sprintf("/proc/%d/fd/2", n.PID()), syscall.O_WRONLY|syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer syscall.Close(pipe)
	stop := logStop{reached: make(chan struct{}), released: make(chan struct{})}
	n.stderr.stops <- stop
	if _, err := syscall.Write(pipe, []byte{0}); err != nil {
		return nil, err
	}
	<-stop.reached
	for _, size := range []int{4096, 1} {
		for err = nil; err == nil; {
			_, err = syscall.Write(pipe, bytes.Repeat([]byte{0}, size))
		}
	}
	if errors.Is(err, syscall.EAGAIN) {
		err = nil
	}
	return sync.OnceFunc(func() { close(stop.released) }), err
}

// SlowSyncs delays each sync of the running node, until heal is called. It needs strace, and the right to attach it.
func (n *Node) SlowSyncs(by time.Duration) (heal func(), err error) {
	tracer := exec.Command("strace", "-f", "-o", os.DevNull, "-e", "signal=none", "-e", "trace=fsync,fdatasync",
		"-e", fmt.Sprint("inject=fsync,fdatasync:delay_exit=", by.Microseconds()), "-p", fmt.Sprint(n.PID()))
	says, err := tracer.StderrPipe()
	if err == nil {
		err = tracer.Start()
	}
	if err != nil {
		return nil, err
	}
	heal = sync.OnceFunc(func() {
		_ = tracer.Process.Signal(syscall.SIGTERM) // it detaches
		_ = tracer.Wait()
	})
	if line, _ := bufio.NewReader(says).ReadString('\n'); !strings.Contains(line, "attached") {
		heal()
		return nil, errors.New(line)
	}
	return heal, nil
}
