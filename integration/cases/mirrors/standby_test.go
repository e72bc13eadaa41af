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

func TestStatus_reportsWhatAStandbyDoesNotCopy(t *testing.T) {
	t.Parallel()
	a, b := withFiveOrders(t)
	addUser(a, "ann", "ann", "administrator")
	addUser(b, "ann", "ann", "administrator")
	b.Run("mirror create dr --all", from(a))
	b.Run("mirror delete dr")
	remove(a, "users/ann")
	detached := rig.AwaitProblem(t, b.Node, "mirror_detached")
	detached.Names("mirror create")
	b.Run("mirror create dr --all", from(a))
	detached.Ends()

	ignored := rig.AwaitProblem(t, b.Node, "rights_not_copied")
	ignored.Run("mirror status", "ann")
	remove(b, "users/ann")
	readNow(b, "dr")
	ignored.Ends()
}

// No list of publishers has those of the management port.
func TestReplace_refusesWhileMessagesArriveOverHTTP(t *testing.T) {
	t.Parallel()
	a, b := withFiveOrders(t)
	b.Run("stream create orders")
	harness.Must(t, send(b, "guest", "%2F", "orders", "live"))
	cutOff := make(chan error, 1)
	go func() {
		var err error
		for err == nil {
			err = send(b, "guest", "%2F", "orders", "live")
		}
		cutOff <- err
	}()
	b.Expect(7, "--accept publisher", "mirror create dr --replace --force", from(a))
	b.Run("mirror create dr --replace --accept publisher", from(a))
	if err := <-cutOff; strings.Contains(err.Error(), "no route") {
		t.Errorf("the name was free for a moment: %v", err)
	}
	b.Await("orders", mirror.CaughtUp, 5)
}
