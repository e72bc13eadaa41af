//go:build cases

package mirrors

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
)

// withFiveOrders gives the first site five messages, of which billing has processed two.
func withFiveOrders(t *testing.T) (a, b rig.Site) {
	a, b = twoSites(t)
	a.Run("stream create orders")
	conn := a.Connect()
	for id := range uint64(5) {
		publish(t, conn, "orders", "", id)
	}
	a.Run("tracking set orders billing 1")
	return a, b
}

func TestMirror_keepsTheSourcesOffsetsFromLocalConsumers(t *testing.T) {
	t.Parallel()
	a, b := withFiveOrders(t)
	b.Run("mirror create dr --all", from(a))
	awaitOffset(b, "billing", 1)
	conn := b.Connect()
	for _, name := range []string{"billing", "own"} {
		harness.Must(t, conn.StoreOffset(name, "orders", 4))
	}
	awaitOffset(b, "own", 4)
	awaitOffset(b, "billing", 1)
}

func TestMirror_haltsWhenARestoreBringsDeletedMessagesBack(t *testing.T) {
	t.Parallel()
	a, b := withFiveOrders(t)
	folder := t.TempDir()
	a.Run("backup", folder)
	a.Run("stream trim orders --all --yes")
	b.Run("mirror create dr", from(a))
	b.Await("orders", mirror.CaughtUp, 5)
	a.Run("stream delete orders --yes")
	a.Run("restore --only orders", folder)
	b.Await("orders", mirror.Diverged, 5)
}

func TestPromote_ofADeletedStreamKeepsRevocationsComing(t *testing.T) {
	t.Parallel()
	a, b := withFiveOrders(t)
	addUser(a, "app", "app", "management")
	a.Run("permission set app --read .*")
	a.Run("stream create other")
	b.Run("mirror create dr --all", from(a))
	b.Run("mirror status dr --wait")
	a.Run("stream delete orders --yes")
	b.Await("orders", mirror.Missing, 5)
	b.Run("mirror promote dr --stream orders --force")
	remove(a, "users/app")
	readNow(b, "dr")
	same(t, "app exists", strings.Contains(defined(b), `"app"`), false)
}

func TestStatus_reportsDeletionsThatWait(t *testing.T) {
	t.Parallel()
	a, b := withFiveOrders(t)
	users := strings.Fields("u1 u2 u3 u4 u5 u6")
	for _, name := range users {
		addUser(a, name, name, "management")
	}
	b.Run("mirror create dr --all", from(a))
	for _, name := range users {
		remove(a, "users/"+name)
	}
	readNow(b, "dr")
	remedy := rig.AwaitProblem(t, b.Node, "deletions_waiting")
	remedy.Run("mirror resume dr", "")
	remedy.Ends()
}
