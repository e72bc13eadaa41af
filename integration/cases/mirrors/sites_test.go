//go:build cases

package mirrors

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// wantCreation checks the code with which a site answers a client that creates a stream.
func wantCreation(s rig.Site, stream string, want wire.ResponseCode) {
	s.T.Helper()
	if err := s.Connect().Create(s.T.Context(), stream, nil); (err == nil) != (want == wire.CodeOK) || err != nil && client.Code(err) != want {
		s.T.Fatalf("R8: the creation of %s gets %v, want %v", stream, err, want)
	}
}

// Applications move from RabbitMQ one by one, so they may create streams long before the first promotion.
func TestFromRabbit_letsClientsCreateStreams(t *testing.T) {
	t.Parallel()
	source, site := harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
	source.SetSections(`{"vhosts": [{"name": "/"}], "queues": [{"vhost": "/", "name": "s", "arguments": {"x-queue-type": "stream"}}]}`)
	source.Replace("s", user(0, "a"))
	site.Run("mirror create old --all", source.Flags...)
	wantCreation(site, "moved", wire.CodeOK)
	conn := site.Connect()
	publish(t, conn, "moved", "p", 1)
	harness.Must(t, conn.Delete(t.Context(), "moved"))
}

// The standby is upgraded first, and the former primary only after a switch. A stream that a client has created on the standby
// stays in use.
func TestSites_ofTheLastReleaseAreUpgraded(t *testing.T) {
	t.Parallel()
	a := rig.Site{T: t, Node: harness.LastRelease.Start(t)}
	b := rig.Site{T: t, Node: harness.LastRelease.Start(t)}
	addUser(a, "mover", rig.SourcePassword, "administrator")
	a.Run("stream create orders")
	b.Run("mirror create dr --all", from(a))
	wantCreation(b, "own", wire.CodeOK)

	upgrade(b)
	rig.Eventually(t, "the first reading", func() bool { return strings.Contains(b.Node.Run(t, "status").Text(), "copied from the primary") })
	wantCreation(b, "own", wire.CodeStreamAlreadyExists)
	publish(t, b.Connect(), "own", "p", 1)
	wantCreation(b, "new", wire.CodePreconditionFailed)
	rig.Eventually(t, "the way out in the log", func() bool { return strings.Contains(b.Log(), "a virtual host that the primary lacks") })

	b.Expect(0, "can still create streams there", "mirror switch dr")
	wantCreation(b, "new", wire.CodeOK)
	upgrade(a)
	a.Run("mirror create back --all --replace", from(b))
	wantCreation(a, "newer", wire.CodePreconditionFailed)
	a.Run("mirror switch back")
	wantCreation(b, "newer", wire.CodeStreamNotAvailable)
	wantCreation(a, "newer", wire.CodeOK)
}
