package nettest

import (
	"net"
	"os/exec"
	"sync"
	"testing"
)

func TestFreePort_isFreeWhileProcessesStart(t *testing.T) {
	var starting sync.WaitGroup
	t.Cleanup(starting.Wait)
	starting.Go(func() {
		for t.Context().Err() == nil {
			_ = exec.Command("true").Run()
		}
	})
	for range 1000 {
		l, err := net.Listen("tcp", FreeAddress(t))
		if err != nil {
			t.Fatal(err)
		}
		l.Close()
	}
}
