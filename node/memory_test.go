package node

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
)

// The alarm begins at 80 % of the limit, and ends below 70 %. Without a limit there is no alarm.
func TestMemoryAlarm_endsLowerThanItBegins(t *testing.T) {
	var m memoryAlarm
	m.limit.Store(1000 << 20)
	for i, step := range []struct {
		usedMiB int64
		changed bool
		on      bool
	}{
		{100, false, false}, {799, false, false}, {800, true, true}, {900, false, true}, {750, false, true}, {699, true, false}, {750, false, false},
	} {
		if changed := m.update(step.usedMiB << 20); changed != step.changed || m.on.Load() != step.on {
			t.Errorf("step %d, %d MiB: changed %v, on %v", i, step.usedMiB, changed, m.on.Load())
		}
		if text := m.problem(); (text != "") != step.on || step.on && !strings.Contains(text, "1000 MiB") {
			t.Errorf("step %d says %q", i, text)
		}
	}
	none := memoryAlarm{}
	if none.update(1<<50) || none.on.Load() {
		t.Error("an alarm without a limit")
	}
}

// What is in use follows the live heap, and garbage does not count.
func TestMemoryInUse(t *testing.T) {
	const much = 64 << 20
	runtime.GC()
	before := memoryInUse()
	kept := make([]byte, much)
	runtime.GC()
	if with := memoryInUse(); with < before+much/2 {
		t.Errorf("%d bytes before, %d with %d more", before, with, much)
	}
	runtime.KeepAlive(kept)
	runtime.GC()
	if after := memoryInUse(); after > before+much/2 {
		t.Errorf("%d bytes before, %d after", before, after)
	}
}

func TestMemoryAlarm_followsTheControlGroup(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	root := t.TempDir()
	write := func(name, text string) {
		path := filepath.Join(root, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	write("proc/self/cgroup", "0::/\n")
	synctest.Test(t, func(t *testing.T) {
		var m memoryAlarm
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go m.follow(ctx, os.DirFS(root), hclog.NewNullLogger())
		for _, step := range []struct {
			high  string
			limit int64
			alarm bool // with 2.9 GB in use
		}{{"8000000000", 6e9, false}, {"4000000000", 3e9, true}, {"unreadable", 3e9, true}, {"12000000000", 9e9, false}} {
			write("sys/fs/cgroup/memory.high", step.high)
			time.Sleep(machineCheckEvery)
			synctest.Wait()
			m.update(2.9e9)
			if got := m.limit.Load(); got != step.limit || debug.SetMemoryLimit(-1) != got || m.on.Load() != step.alarm {
				t.Errorf("memory.high is %s: the limit is %d, Go's is %d, the alarm is %v", step.high, got, debug.SetMemoryLimit(-1), m.on.Load())
			}
		}
	})
}
