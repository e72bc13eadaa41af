package peers

import (
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/cmd/millrace/cli/bench"
)

// diskDriver stands for a broker that costs nothing but append and fdatasync.
type diskDriver struct{}

func (diskDriver) publish(r *round, _ bench.Load) work {
	return func() (bench.Result, error) {
		d, err := bench.Disk(r.ctx, r.t.TempDir(), 1<<20, r.span)
		return bench.Result{Messages: uint64(d.Appends), MBPerSec: d.MBPerSec}, err
	}
}

// endToEnd appends the messages that are due, syncs them, and repeats that. As with a broker, a
// slow sync delays every message that becomes due meanwhile. So the tails can be compared.
func (diskDriver) endToEnd(r *round, l bench.Load) work {
	file, err := os.Create(filepath.Join(r.t.TempDir(), "appends"))
	check(r.t, err)
	r.t.Cleanup(func() { file.Close() })
	return func() (bench.Result, error) {
		var timer bench.Timer
		defer timer.Close()
		begin, total := time.Now(), int(l.Messages)
		due := func(i int) time.Time { return begin.Add(time.Duration(i) * time.Second / time.Duration(l.Rate)) }
		synced := newArrivals(total)
		for next := 0; next < total; {
			if err := timer.Until(r.ctx, due(next)); err != nil {
				return bench.Result{}, err
			}
			end := next + 1
			for now := time.Now(); end < total && due(end).Before(now); {
				end++
			}
			if _, err := file.Write(make([]byte, (end-next)*l.Size)); err != nil {
				return bench.Result{}, err
			}
			if err := unix.Fdatasync(int(file.Fd())); err != nil {
				return bench.Result{}, err
			}
			for ; next < end; next++ {
				synced.add(due(next).UnixNano())
			}
		}
		latency, err := synced.await(r.ctx)
		return bench.Result{Messages: l.Messages, EndToEnd: latency, Confirm: latency}, err
	}
}
