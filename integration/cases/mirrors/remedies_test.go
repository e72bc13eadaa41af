//go:build cases

package mirrors

import (
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire/osiris/osiristest"
)

// A source must fail for a minute before that is a problem. Meanwhile it loses a message.
func TestRemedy_ofMirrors(t *testing.T) {
	t.Parallel()
	source, site := harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
	var log []osiristest.Chunk
	for offset := range chunk.Offset(3) {
		log = append(log, osiristest.Chunk{Offset: offset, Timestamp: chunk.Timestamp(time.Now().UnixMilli()), Entries: osiristest.Messages("m")})
	}
	source.Replace("s", log[:2]...)
	site.Run("mirror create old", source.Flags...)
	site.Await("s", mirror.CaughtUp, 2)

	source.SetDown(true)
	source.SetAPIDown(true)
	site.Kill()
	site.Restart() // the feed then asks at once, not in half a minute
	rig.Within(t, "the source has failed for long", 2*time.Minute, func() bool {
		return len(rig.GetJSON[admin.Status](t, site.Node, "/api/v1/status").Problems) > 0
	})
	stuck, failing := rig.AwaitProblem(t, site.Node, "mirror_stuck"), rig.AwaitProblem(t, site.Node, "feed_failing")
	stuck.Names("mirror status")
	site.Expect(8, "unreachable", "mirror status")
	failing.Run("mirror list", "old")
	source.Replace("s", log[:1]...)
	source.SetDown(false)
	source.SetAPIDown(false)
	failing.Ends()

	stopped := rig.AwaitProblem(t, site.Node, "mirror_stopped")
	stuck.Ends()
	stopped.Names("mirror status")
	site.Expect(8, "diverged", "mirror status")
	source.Replace("s", log...)
	site.Run("mirror resume old --stream s")
	stopped.Ends()
	site.Await("s", mirror.CaughtUp, 3)
	if got := len(rig.Messages(t, site.Connect(), "s", 0, 3)); got != 3 {
		t.Errorf("R3: the mirror has %d of 3 messages", got)
	}
}
