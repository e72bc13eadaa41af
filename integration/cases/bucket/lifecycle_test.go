//go:build cases

package bucket

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects/objectstest"
	"github.com/millrace/millrace/integration/rig"
)

// A lifecycle rule that the nodes may not read fails status, and keeps the endangered messages on the disk.
func TestLifecycleRule(t *testing.T) {
	t.Parallel()
	server := objectstest.NewServer(t)
	expireParts := func(days int) (date string) {
		at := time.Now().UTC().AddDate(0, 0, days).Add(time.Hour)
		server.Intercept(objectstest.Expiring(func(r *http.Request) time.Time {
			if strings.Contains(r.URL.Path, layout.PartsPrefix) {
				return at
			}
			return time.Time{}
		}))
		return at.Format(time.DateOnly)
	}
	date := expireParts(30)
	s := startSaver(t, server.Config, smallDisk...)
	s.create("short", "max-age", "7D")
	s.fill("short", 1)
	s.awaitSomeHistory("short")
	s.run(0, "status")

	s.create("orders")
	s.fill("orders", 2)
	wantKept := func() {
		t.Helper()
		s.Publish("orders", 1) // too little for a part
		s.awaitSaved("orders")
		if evicted := s.Describe("orders").History.Messages; evicted > 0 {
			t.Fatalf("%d messages have left the disk", evicted)
		}
		s.run(8, "status", `"tidy"`, "orders", date, "stay on the disks")
	}
	wantKept()
	s.Restart(func() { s.Node.Stop() })
	wantKept()
	if n, err := s.Node.Metric("/metrics", `millrace_problems{kind="bucket_expiring"}`); n != 1 {
		t.Errorf("the alert's metric is %v: %v", n, err)
	}
	s.run(0, "stream trim orders --before 100 --yes")
	rig.Eventually(t, "the trim", func() bool { return s.Describe("orders").FirstOffset > 0 })

	date = expireParts(365)
	s.awaitSomeHistory("orders")
	s.run(8, "status", date)
	problem := rig.AwaitProblem(t, s.Node, "bucket_expiring")
	server.Intercept(nil)
	problem.Ends()
}
