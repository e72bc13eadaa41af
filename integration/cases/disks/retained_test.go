//go:build cases

package disks

import (
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

func wantMetric(r *rig.NumberedNode, series string, want float64) {
	r.T.Helper()
	got, err := r.Node.Metric("/metrics", series)
	harness.Must(r.T, err)
	if got != want {
		r.T.Errorf("%s is %v, want %v", series, got, want)
	}
}
