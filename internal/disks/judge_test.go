package disks

import (
	"fmt"
	"strings"
	"testing"
)

// model is a disk that a Judge probes when it wants to. Nothing else uses the disk.
type model struct {
	judge  Judge
	now    int64
	syncMS int64 // the time of a sync that begins now
	hangs  bool
	began  int64 // of the running probe, or 0
	state  State
	trace  []string
}

func newModel() *model { return &model{judge: Judge{StallAfterMS: 3000}} }

func (m *model) run(ms int64) {
	for end := m.now + ms; m.now < end; {
		m.now += ReadEveryMS
		var r Reading
		if age := m.now - m.began; m.began > 0 && (m.hangs || age < m.syncMS) {
			r.WaitingMS = age
		} else if m.began > 0 {
			r = Reading{Synced: true, FastestMS: max(age-ReadEveryMS, m.syncMS)}
			m.began = 0
		}
		if s := m.judge.Observe(m.now, r); s != m.state {
			m.state = s
			m.trace = append(m.trace, fmt.Sprintf("%.1f %s", float64(m.now)/1000, s))
		}
		if m.began == 0 && m.judge.WantsProbe() {
			m.began = m.now
		}
	}
}

func (m *model) hang(ms int64) {
	m.hangs = true
	m.run(ms)
	m.hangs = false
}

func TestJudge(t *testing.T) {
	for _, row := range []struct {
		name   string
		script func(*model)
		want   string
	}{
		{"a sound disk", func(m *model) { m.run(60_000) }, ""},
		{"an idle disk hangs", func(m *model) { m.hang(60_000) }, "1.5 late; 4.0 stalled"},
		{"a short pause", func(m *model) { m.hang(3_500); m.run(20_000) }, "1.5 late; 4.7 sound"},
		{"every sync almost stalls", func(m *model) { m.syncMS = 2_900; m.run(60_000) }, "1.5 late; 11.7 slow, late"},
		{"a stall ends", func(m *model) { m.hang(5_000); m.run(20_000) }, "1.5 late; 4.0 stalled; 5.2 late, recovering; 8.2 recovering; 11.2 sound"},
		{"half a stall prolongs the recovery", func(m *model) { m.hang(5_000); m.run(3_400); m.hang(2_000); m.run(20_000) },
			"1.5 late; 4.0 stalled; 5.2 late, recovering; 8.2 recovering; 8.9 late, recovering; 11.6 recovering; 16.4 sound"},
		{"every sync stalls", func(m *model) { m.syncMS = 3_200; m.run(60_000) }, "1.5 late; 4.0 stalled"},
		{"a slow disk", func(m *model) { m.syncMS = 300; m.run(30_000); m.syncMS = 0; m.run(30_000) }, "9.1 slow; 39.8 sound"},
		{"bursts of slow syncs", func(m *model) {
			for range 20 {
				m.syncMS = 400
				m.run(6_000)
				m.syncMS = 0
				m.run(1_200)
			}
		}, ""},
		{"the process is paused during a sync", func(m *model) { m.run(1_000); m.now += 60_000; m.hang(200); m.run(20_000) }, "61.1 late; 61.3 sound"},
	} {
		m := newModel()
		row.script(m)
		if got := strings.Join(m.trace, "; "); got != row.want {
			t.Errorf("%s:\n got %s\nwant %s", row.name, got, row.want)
		}
	}
}

// A disk that stalls again and again is trusted later each time, and soon again after a long calm.
func TestJudge_relapses(t *testing.T) {
	m := newModel()
	for i, want := range []int64{6_000, 12_000, 24_000, 24_000, 6_000} {
		if i == 4 {
			m.run(60_000)
		}
		m.hang(5_000)
		m.run(2 * ReadEveryMS)
		from := m.now
		for m.state != Sound {
			m.run(ReadEveryMS)
		}
		if got := m.now - from; got != want {
			t.Errorf("stall %d: recovering for %d ms, want %d", i+1, got, want)
		}
	}
}

// If a busy and an idle disk hang at once, gossip has time to tell of both before one is stalled.
func TestJudge_idleDiskIsLateInTime(t *testing.T) {
	for phase := int64(0); phase < 3_000; phase += ReadEveryMS {
		m := newModel()
		m.run(10_000 + phase)
		m.hang(m.judge.StallAfterMS/2 + ReadEveryMS)
		if m.state != Late {
			t.Errorf("hung at %d ms: the disk is %s", phase, m.state)
		}
	}
}
