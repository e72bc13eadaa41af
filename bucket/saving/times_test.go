package saving

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
)

// The scene's records have the time of storing, and publishPacked's have the timestamp 1.
func TestTimeNote_precedesAPartThatNeedsIt(t *testing.T) {
	scene(t, 0, func(t *testing.T, c *site, m *model) {
		var puts []string
		c.locked(func() {
			c.issued = func(_ *site, kind objects.Kind, key string) {
				if kind == objects.Put && (strings.HasPrefix(key, layout.PartsPrefix) || strings.HasPrefix(key, layout.TimesPrefix)) {
					puts = append(puts, key)
				}
			}
		})
		c.publishPacked(m)
		c.pass(15 * time.Second)
		listed, err := List(t.Context(), c.folder())
		if err != nil {
			t.Fatal(err)
		}
		parts := listed.Of(1).Parts
		last := parts[len(parts)-1]
		note := layout.TimeNote{Of: last.ID(), Highest: 1}
		c.locked(func() {
			if !slices.Equal(listed.Times, []layout.TimeNote{note}) || !slices.Equal(puts, []string{note.Key(), last.Key()}) {
				t.Errorf("the bucket has the notes %v, after the uploads %q", listed.Times, puts)
			}
		})
	})
}
