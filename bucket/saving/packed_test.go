package saving

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/internal/packed/packedtest"
	"github.com/millrace/millrace/segstore/chunk"
)

// publishPacked appends a chunk that fills a part.
func (c *site) publishPacked(m *model) {
	c.publish(m, 0)
	c.locked(func() {
		record := packedtest.Record{Value: make([]byte, c.settings.PartBytes), Millis: 1}
		last := &m.chunks[len(m.chunks)-1]
		last.Content = packedtest.Content(last.BaseOffset, last.Timestamp, packedtest.Entry(chunk.CompressionNone, record, record))
	})
}

func (c *site) lastPoint() *archive.Contents {
	c.t.Helper()
	listed, err := ListStream(c.t.Context(), c.folder(), 1)
	if err != nil {
		c.t.Fatal(err)
	}
	key, _ := listed.Of(1).LastRestorePoint()
	point, err := ReadRestorePoint(c.t.Context(), c.folder(), key, nil)
	if err != nil {
		c.t.Fatal(err)
	}
	return point
}

// The catalog knows of a packed part before the bucket does, so no crash can hide one from later restore points.
func TestPacked_isRecordedBeforeTheUploadAndStays(t *testing.T) {
	scene(t, 0, func(t *testing.T, c *site, m *model) {
		if point := c.lastPoint(); point.Version() != archive.Version1 || c.stored(1).Packed {
			t.Fatalf("a plain stream has %+v", point.Description)
		}
		c.locked(func() {
			c.noRestorePoints = true
			c.issued = func(c *site, kind objects.Kind, key string) {
				if s, _ := c.state.Incarnation(1); kind == objects.Put && strings.HasPrefix(key, layout.PartsPrefix) && !s.Stored.Packed {
					t.Errorf("%s is uploaded before the catalog knows of packed entries", key)
				}
			}
		})
		c.publishPacked(m)
		c.pass(15 * time.Second)
		c.restart(1)
		c.locked(func() { c.noRestorePoints = false })
		c.pass(time.Minute)
		if _, err := c.resume(Resume{}); err != nil {
			t.Fatal(err)
		}
		for range 4 {
			c.publish(m, 4200)
		}
		c.pass(time.Minute)
		if point := c.lastPoint(); point.Next != m.next() || point.Packed != 0 || point.Version() != archive.Version4 {
			t.Errorf("the last restore point has %+v", point.Description)
		}
	})
}
