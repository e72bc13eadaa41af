package console

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/osiris/osiristest"
)

// TestPages_superStream reads, searches, publishes to and resets a super stream as one topic.
func TestPages_superStream(t *testing.T) {
	t.Parallel()
	b, n := startBrowser(t), harness.Start(t)
	n.Run(t, "super", "create", "sales", "--partitions", "3").Want(0)
	conn := dial(t, n, "shop")
	for i, message := range numbered(30) {
		harness.Must(t, publish(t, conn, fmt.Sprint("sales-", i%3), "", message).Close(t.Context()))
	}
	n.Run(t, "tracking", "set", "sales-0", "billing", "7").Want(0)
	n.Run(t, "tracking", "set", "sales-1", "billing", "4").Want(0)
	harness.Must(t, conn.CreateSuperStream(t.Context(), "regions", []string{"north", "south", "west"}, []string{"n", "both", "both"}, nil))
	addUser(t, n, "clerk", "management")
	harness.Must(t, n.Call("PUT", "/api/v1/permissions/%2F/clerk", admin.Patterns{Read: "^sales-[01]$"}, nil))
	b.do("connect", n.HTTP)
	b.do("signIn", "guest", "guest")
	b.do("mergedPages")
	b.do("superMessages")
	b.do("superOffsets")

	// The console must choose the partition that the command chooses.
	partition := strings.Join(b.do("superPublish", "customer-17"), "")
	file := filepath.Join(t.TempDir(), "lines")
	harness.Must(t, os.WriteFile(file, []byte("by the command\n"), 0o600))
	n.Run(t, "publish", "sales", file, "--routing-key", "customer-17", "--store-key").Want(0)
	n.Run(t, "consume", partition, "--last", "2").Want(0, "by the console\nby the command\n")
	b.do("superKey", "customer-17")
	b.do("superRights", "clerk")
}

// TestPages_searchAndCauses shows a long search, the causes of lag, a relayed consumer and the bucket.
func TestPages_searchAndCauses(t *testing.T) {
	t.Parallel()
	b, c := startBrowser(t), harness.StartCluster(t, 2, "--bucket-url", "file://"+t.TempDir(), "--bucket-interval", "1s",
		"--bucket-local-max-bytes", "512KiB", "--retention-interval", "1s")
	conn := dial(t, c.Nodes[0], "shop")
	harness.Must(t, conn.Create(t.Context(), "archive", nil))
	// A stream that is older than the bucket's first lease has an election, which would drop the publisher.
	rig.Eventually(t, "the stream is saved", func() bool { return strings.Contains(c.Nodes[0].Run(t, "bucket", "status").Out, " saved ") })
	publish(t, conn, "archive", "", numbered(5)...)
	for range 12 {
		publish(t, conn, "archive", "", slices.Repeat([][]byte{bytes.Repeat([]byte("x"), 1000)}, 100)...)
	}
	harness.Must(t, conn.Create(t.Context(), "orders", map[string]string{"initial-cluster-size": "1", "queue-leader-locator": "client-local"}))
	publish(t, conn, "orders", "", numbered(2999)...)
	publish(t, conn, "orders", "", bytes.Repeat([]byte("\xde\xad\xbe\xefdump"), 8))
	for _, reference := range []string{"absent", "slow", "forgetful"} {
		harness.Must(t, conn.StoreOffset(reference, "orders", 0))
	}
	subscribe(t, conn, "orders", map[string]string{"name": "forgetful"})
	_, err := dial(t, c.Nodes[1], "far").Subscribe(t.Context(), client.ConsumerConfig{
		Stream: "orders", Offset: wire.OffsetSpec{Type: wire.OffsetFirst}, Properties: map[string]string{"name": "slow"},
		Credit: 1, ManualCredit: true, Deliver: func(*client.Delivery) {},
	})
	harness.Must(t, err)
	b.do("connect", c.Nodes[1].HTTP)
	b.do("signIn", "guest", "guest")
	for _, step := range []string{"longSearch", "phone", "causes"} {
		b.do(step)
	}
	rig.Eventually(t, "the first messages leave the disk", func() bool {
		return rig.GetJSON[admin.Stream](t, c.Nodes[0], "/api/v1/streams/%2F/archive").History.Messages > 5
	})
	b.do("bucket")
}

// TestPages_audit lists a stopped mirror first, and promotes a feed in spite of a finding.
func TestPages_audit(t *testing.T) {
	t.Parallel()
	b, source, site := startBrowser(t), harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
	source.SetSections(`{"users":[{"name":"app"}],"permissions":[{"user":"app","vhost":"/","configure":"","write":".*","read":".*"}]}`)
	for _, stream := range []string{"early", "late"} {
		source.Replace(stream, osiristest.Chunk{Entries: osiristest.Messages("a")})
	}
	site.Run("mirror create old", source.Flags...)
	site.Await("late", "level", 1)
	source.Replace("late", osiristest.Chunk{Offset: 5, Entries: osiristest.Messages("b")})
	site.Await("late", "overtaken", 1)
	site.Await("early", "level", 1)
	b.do("connect", site.HTTP)
	b.do("signIn", "guest", "guest")
	b.do("auditRefuses")
	site.Run("mirror resume old --stream late --accept-gap")
	site.Await("late", "level", 6)
	b.do("auditAccepted")
}
