package node

import (
	"runtime"
	"strings"
	"testing"
)

func TestMemoryAlarm_endsLowerThanItBegins(t *testing.T) {
	m := memoryAlarm{limit: 1000 << 20}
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
