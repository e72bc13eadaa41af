package peers

import (
	"os"
	"strconv"
	"strings"
	"time"
)

// The disk's writes that neither kind of sync explains are checkpoints and the file system's metadata.
var (
	deviceWrites  = metric{"writes that reach the disk", " a second"}
	deviceFlushes = metric{"cache flushes among them", " a second"}
	sharedSyncs   = metric{"syncs of the write-ahead log", " a second"}
	ownSyncs      = metric{"small writes that synced their own file", " a second"}
)

// countWrites records the rates of the disk's writes and of their causes, until stop is called.
func (r *round) countWrites() (stop func()) {
	before, begin := r.writeCounters(), time.Now()
	return func() {
		seconds := time.Since(begin).Seconds()
		for m, after := range r.writeCounters() {
			r.measurements[m] = (after - before[m]) / seconds
		}
	}
}

func (r *round) writeCounters() measurements {
	device, err := diskOf(os.TempDir())
	check(r.t, err)
	stat, err := os.ReadFile("/sys/dev/block/" + device + "/stat")
	check(r.t, err)
	fields, counters := strings.Fields(string(stat)), measurements{}
	for m, column := range map[metric]int{deviceWrites: 4, deviceFlushes: 15} {
		if column < len(fields) { // older kernels don't count flushes
			counters[m], err = strconv.ParseFloat(fields[column], 64)
			check(r.t, err)
		}
	}
	for _, n := range r.nodes {
		counters[sharedSyncs] += r.sumOf(n, "millrace_shared_log_syncs_total")
		counters[ownSyncs] += r.sumOf(n, "millrace_shared_log_refusals_total")
	}
	return counters
}
