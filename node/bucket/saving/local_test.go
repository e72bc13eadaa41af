package saving

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/node/bucket/layout"
)

// The local limit takes a damaged part's messages between the dry run and the operator's answer.
func TestResume_givesUpOnlyWhatWasAccepted(t *testing.T) {
	scene(t, 0, func(t *testing.T, c *site, m *model) {
		_ = c.bucket.Delete(t.Context(), c.bucket.Keys(layout.PartsPrefix)[2])
		accepted := c.mustResume(Resume{Dry: true})
		c.locked(func() { m.start = 16 })
		if _, err := c.resume(Resume{Accepted: accepted}); err == nil || !strings.Contains(err.Error(), "would give up offsets 0 to 11") {
			t.Errorf("the resume ends with %v", err)
		}
		c.pass(time.Second)
		if s := c.stored(1); s.First != 0 || len(c.bucket.Keys(layout.AsidePrefix)) > 0 {
			t.Errorf("%+v\n%s", s, strings.Join(c.data(), "\n"))
		}
		c.mustResume(Resume{Accepted: c.mustResume(Resume{Dry: true})})
		if s := c.stored(1); s.First != 12 {
			t.Errorf("%+v", s)
		}
	})
}

// After a recovery of the cluster, the catalog knows nothing of the parts that precede a log.
func TestStart_keepsForgottenParts(t *testing.T) {
	scene(t, 4, func(t *testing.T, c *site, _ *model) {
		s, _ := c.view().Incarnation(1)
		c.must(&catalog.ResumeStream{Stream: 1, Epoch: s.Epoch, Next: s.Stored.Next, Stored: catalog.Stored{Since: s.Epoch + 1}})
		c.pass(3 * c.settings.KeepDeleted)
		if s := c.stored(1); s.First != 0 || s.Halt == "" {
			t.Fatalf("%+v", s)
		}
		c.mustResume(Resume{})
		if s := c.stored(1); s.First != 0 || s.Next != 40 {
			t.Errorf("%+v", s)
		}
	})
}
