package goclient

import (
	"testing"
	"time"

	rabbithole "github.com/michaelklishin/rabbit-hole/v3"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// A promotion audits a real RabbitMQ that has an idle stream, and a publisher that has outlived its
// permission.
func TestMirror_auditsRabbitMQ(t *testing.T) {
	peer, site := startSource(t), rig.Site{T: t, Node: harness.Start(t)}
	peer.done(peer.PutUser("app", rabbithole.UserSettings{Password: "app"}))
	all := rabbithole.Permissions{Configure: ".*", Write: ".*", Read: ".*"}
	peer.done(peer.UpdatePermissionsIn("/", "app", all))
	peer.create("idle", "max-age", "1s")
	conn := must(client.Dial(t.Context(), client.Config{Addr: peer.addr, User: "app", Password: "app"}))
	defer conn.Abort()
	publisher := must(conn.DeclarePublisher(t.Context(), client.PublisherConfig{Stream: "idle"}))
	for i := range 100 {
		must(publisher.Publish(body(i)))
	}
	must(0, publisher.Drain(t.Context()))
	must(0, conn.StoreOffset("reader", "idle", 9))
	site.Run("mirror create old --all", peer.plain...)
	site.Run("mirror status old --wait")

	// RabbitMQ lets a connected publisher go on without its permission.
	peer.done(peer.UpdatePermissionsIn("/", "app", rabbithole.Permissions{Read: ".*"}))
	site.Expect(7, "the source still has a publisher", "mirror promote old --lift-max-age --accept rights")
	must(0, conn.Close())
	rig.Retry(t, time.Minute, func() error {
		return site.Call("POST", "/api/v1/mirrors/promote", map[string]any{"feed": "old", "dry_run": true, "lift_max_age": true, "accept": []string{"rights"}}, nil)
	})
	site.Expect(7, `user "app" could write to "idle"`, "mirror promote old --lift-max-age")
	peer.done(peer.UpdatePermissionsIn("/", "app", all))

	site.Expect(7, `max-age deletes 100 messages before offset 100, unread by "reader"`, "mirror promote old")
	t.Log(site.Run("mirror promote old --lift-max-age"))
	must(0, site.Call("POST", "/api/v1/streams/%2F/idle/retention/run", nil, nil))
	rig.SameMessages(t, rig.Messages(t, site.Connect(), "idle", 0, 100), rig.Messages(t, peer.connect(), "idle", 0, 100))
}
