package saving

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/cluster/catalog"
)

func TestVerify_namesWhatEarlierStatesLack(t *testing.T) {
	for name, after := range map[string]func(*site, *model){
		"a limit": func(c *site, m *model) { c.lowerLimit(m) },
		"a deletion": func(c *site, _ *model) {
			c.must(&catalog.DeleteStreams{Streams: []catalog.OldStream{{VHost: "/", Name: "orders", Incarnation: 1}}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			scene(t, 0, func(t *testing.T, c *site, m *model) {
				after(c, m)
				c.pass(3 * c.settings.Interval)
				parts := c.bucket.Keys(layout.PartsPrefix)
				_ = c.bucket.Delete(t.Context(), parts[2])
				_ = c.bucket.Put(t.Context(), parts[4], nil)
				var v Verification
				err := c.nodes[0].service.VerifyKeys(t.Context(), 0, &v)
				for _, want := range []string{"lacks offsets 8 to 11", "has 0 bytes instead of"} {
					if !strings.Contains(fmt.Sprint(v.Findings), want) {
						t.Errorf("verify finds %+v, want %q: %v", v.Findings, want, err)
					}
				}
			})
		})
	}
}

// The record stops the local limits, which would delete the last good copy.
func TestVerify_recordsAMissingPart(t *testing.T) {
	scene(t, 0, func(t *testing.T, c *site, _ *model) {
		_ = c.bucket.Delete(t.Context(), c.bucket.Keys(layout.PartsPrefix)[2])
		if err := c.nodes[0].service.VerifyKeys(t.Context(), 0, new(Verification)); err != nil {
			t.Error(err)
		}
		c.wantFinding("lacks offsets 8 to 11")
	})
}

func TestSweep_hasMissingRestorePointAndManifestWritten(t *testing.T) {
	scene(t, 0, func(t *testing.T, c *site, _ *model) {
		for _, key := range slices.Concat(c.bucket.Keys(layout.RestorePointsPrefix), c.bucket.Keys(layout.ManifestsPrefix)) {
			_ = c.bucket.Delete(t.Context(), key)
		}
		c.pass(30 * time.Second)
		if len(c.bucket.Keys(layout.RestorePointsPrefix)) != 1 || len(c.bucket.Keys(layout.ManifestsPrefix)) != 1 {
			t.Errorf("the bucket has\n%s", strings.Join(c.data(), "\n"))
		}
	})
}

func TestResume_afterHarm(t *testing.T) {
	remove := func(c *site, key string) { _ = c.bucket.Delete(c.t.Context(), key) }
	rewrite := func(change func([]byte) []byte) func(*site, string) {
		return func(c *site, key string) {
			data, _ := c.bucket.Bytes(key)
			_ = c.bucket.Put(c.t.Context(), key, change(slices.Clone(data)))
		}
	}
	truncate := rewrite(func(b []byte) []byte { return b[:100] })
	flip := rewrite(func(b []byte) []byte { return slices.Replace(b, 500, 501, b[500]^1) })
	for _, row := range []struct {
		name    string
		harm    func(*site, string)
		finding string
		want    Change
	}{
		{"missing, and in the log", remove, "lacks offsets 8 to 11", Change{Again: layout.Range{First: 8, Next: 40}}},
		{"truncated, and in the log", truncate, "lacks offsets 8 to 11", Change{Again: layout.Range{First: 8, Next: 40}, Aside: 1}},
		{"damaged, and in the log", flip, "", Change{Again: layout.Range{First: 8, Next: 40}, Aside: 1}},
	} {
		t.Run(row.name, func(t *testing.T) {
			scene(t, 0, func(t *testing.T, c *site, _ *model) {
				key := c.bucket.Keys(layout.PartsPrefix)[2]
				row.harm(c, key)
				harmed := c.data()
				c.pass(3 * c.settings.KeepDeleted)
				c.wantFinding(row.finding)
				_, own, _ := strings.Cut(key, "/")
				if err := ReadObject(t.Context(), c.folder(), own); err == nil || !strings.Contains(err.Error(), "offsets 8 to 11") {
					t.Errorf("reading the object: %v", err)
				}
				row.want.Stream = 1
				row.want.VHost = "/"
				row.want.Name = "orders"
				for _, dry := range []bool{true, false} {
					if !slices.Equal(c.data(), harmed) {
						t.Errorf("the objects have changed before the resume:\n%s", strings.Join(c.data(), "\n"))
					}
					if got := c.mustResume(Resume{Dry: dry, Damaged: []string{own}}); fmt.Sprint(got) != fmt.Sprint([]Change{row.want}) {
						t.Errorf("resume says %+v, want %+v", got, row.want)
					}
				}
				c.pass(3 * c.settings.KeepDeleted)
				c.wantFinding("")
				aside := len(c.bucket.Keys("aside/parts/")) + len(c.bucket.Keys("aside/cuts/"))
				if s := c.stored(1); s.First != 0 || s.Next != 40 || s.Size().Messages != 40 || aside != row.want.Aside {
					t.Errorf("%+v\n%s", s, strings.Join(c.data(), "\n"))
				}
			})
		})
	}
}

func TestSweep_keepsForeignObjects(t *testing.T) {
	scene(t, 0, func(t *testing.T, c *site, _ *model) {
		for _, key := range []string{"notes.txt", "claims/x", layout.PartsOf(1) + "1", layout.PartsOf(9) + "1"} {
			_ = c.folder().Put(t.Context(), key, nil)
		}
		before := c.data()
		c.pass(3 * c.settings.KeepDeleted)
		c.wantFinding(`"notes.txt" is not an object of Millrace`)
		if b := c.view().Bucket(); len(b.Findings) != 4 || b.Halt != "" || !slices.Equal(c.data(), before) {
			t.Errorf("%+v\n%s", b, strings.Join(c.data(), "\n"))
		}
	})
}

func TestHalt(t *testing.T) {
	for _, row := range []struct {
		name, why string
		cause     func(*site)
	}{
		{"cluster recover", "was recovered from n1", func(c *site) {
			c.must(&catalog.GiveUpNodes{Keep: "n1"})
			c.nodes[1].stop()
			c.nodes[2].stop()
			c.nodes = c.nodes[:1]
		}},
		{"missing claim", "is missing", func(c *site) {
			for _, key := range c.bucket.Keys(layout.LeasesPrefix) {
				_ = c.bucket.Delete(c.t.Context(), key)
			}
		}},
		{"another URL", "bucket.url of n1 is s3://moved", func(c *site) {
			c.stop()
			c.settings.URL = "s3://moved"
			c.start()
		}},
	} {
		t.Run(row.name, func(t *testing.T) {
			scene(t, 0, func(t *testing.T, c *site, _ *model) {
				c.must(&catalog.DeleteStreams{Streams: []catalog.OldStream{{VHost: "/", Name: "orders", Incarnation: 1}}})
				m := c.create("later", 2, "n1")
				c.pass(2*c.settings.Interval + time.Second)
				row.cause(c)
				c.pass(2 * c.settings.Interval)
				if _, err := c.resume(Resume{}); !errors.As(err, new(*BusyError)) {
					t.Errorf("a resume directly after the halt: %v", err)
				}
				before := c.bucket.Keys("")
				c.publish(m, 10)
				c.pass(4 * c.settings.KeepDeleted)
				if why := c.view().Bucket().Halt; !strings.Contains(why, row.why) || !slices.Equal(c.bucket.Keys(""), before) {
					t.Errorf("halted by %q, with\n%s", why, strings.Join(c.bucket.Keys(""), "\n"))
				}
				c.mustResume(Resume{})
				c.pass(3 * c.settings.Interval)
				if c.stored(2).RestorePoint.Next != 2 || len(c.bucket.Keys(layout.PartsOf(1))) != 10 {
					t.Errorf("after the resume: %+v\n%s", c.stored(2), strings.Join(c.data(), "\n"))
				}
			})
		})
	}
}

// `cluster recover` drops a stream that had no replica on the remaining node. The bucket then has its only copy.
func TestResume_keepsDroppedStream(t *testing.T) {
	scene(t, 0, func(t *testing.T, c *site, _ *model) {
		c.pass(3 * c.settings.KeepDeleted)
		c.must(&catalog.HaltBucket{Ref: c.view().Bucket().Ref(), Why: "recovered"})
		c.must(&catalog.DeleteStreams{Streams: []catalog.OldStream{{VHost: "/", Name: "orders", Incarnation: 1}}})
		c.pass(5 * c.settings.Interval)
		want := Change{Stream: 1, Unknown: true, VHost: "/", Name: "orders", GivesUp: []layout.Range{{First: 0, Next: 40}}, Aside: 11}
		if got := c.mustResume(Resume{}); fmt.Sprint(got) != fmt.Sprint([]Change{want}) {
			t.Errorf("resume says %+v", got)
		}
		c.pass(4 * c.settings.KeepDeleted)
		aside, _ := List(t.Context(), objects.Within(c.folder(), "aside"))
		if len(aside.Manifests) != 1 || len(aside.Of(1).Keys()) != 11 {
			t.Errorf("the stream can't be restored from\n%s", strings.Join(c.data(), "\n"))
		}
	})
}

// A recovery has left the log without its end, and it starts inside a part that reaches beyond that end.
func TestResume_keepsHistoryOfShortenedLog(t *testing.T) {
	scene(t, 0, func(t *testing.T, c *site, m *model) {
		c.locked(func() {
			m.chunks = slices.Clone(m.chunks[:17])
			m.start = 17
		})
		c.elect(1, "n1")
		c.publish(m, 10)
		c.pass(3 * c.settings.Interval)
		if c.stored(1).Halt == "" {
			t.Fatalf("the stream has not halted: %+v", c.stored(1))
		}
		if got := c.mustResume(Resume{}); len(got) != 1 || fmt.Sprint(got[0].GivesUp) != "[offsets 34 to 39]" {
			t.Errorf("resume says %+v", got)
		}
		c.pass(3 * c.settings.KeepDeleted)
		c.wantFinding("")
		if s := c.stored(1); s.First != 0 || s.Next != 34 || s.Held().Messages != 36 || s.Halt != "" {
			t.Errorf("%+v\n%s", s, strings.Join(c.data(), "\n"))
		}
	})
}

func TestSweep_datesDeletionOfUnnamedStream(t *testing.T) {
	scene(t, 0, func(t *testing.T, c *site, _ *model) {
		c.locked(func() { c.noManifests = true })
		c.publish(c.create("unnamed", 2, "n1"), 9000)
		c.pass(3 * c.settings.KeepDeleted)
		c.must(&catalog.DeleteStreams{Streams: []catalog.OldStream{{VHost: "/", Name: "unnamed", Incarnation: 2}}})
		c.locked(func() { c.noManifests = false })
		c.pass(c.settings.KeepDeleted)
		if len(c.bucket.Keys(layout.PartsOf(2))) != 1 {
			t.Error("the stream is swept too early")
		}
		c.pass(2 * c.settings.KeepDeleted)
		if len(c.bucket.Keys(layout.PartsOf(2))) != 0 {
			t.Error("the stream is never swept")
		}
	})
}
