//go:build cases

package remedies

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

func TestRemedy_tooManyConsumers(t *testing.T) {
	t.Parallel()
	n := harness.Start(t, "--tracking-stored-offsets=3", "--retention-interval=1s")
	conn := rig.Dial(t, n)
	harness.Must(t, conn.Create(t.Context(), "orders", nil))
	for i := range 4 {
		harness.Must(t, conn.StoreOffset(fmt.Sprint("invented", i), "orders", 0))
	}
	remedy := rig.AwaitProblem(t, n, "too_many_consumers")
	remedy.Run("tracking list orders", "invented3")
	harness.Must(t, conn.Close())
	remedy.Ends()
}
