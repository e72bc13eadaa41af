package clients

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/internal/nettest"
	"github.com/millrace/millrace/wire"
)

// missingFor is how long a permission is missing. It outlasts the delays after which the libraries reconnect.
const missingFor = 20 * time.Second

// permissionRig is a cluster in which the programs' user guest loses permissions, and the test's user owner keeps them.
type permissionRig struct {
	rig.Site
	cluster *harness.Cluster
	owner   *client.Conn
}

func startPermissionRig(t *testing.T, flags ...string) *permissionRig {
	c := harness.StartCluster(t, 3, flags...)
	r := &permissionRig{Site: rig.Site{T: t, Node: c.Nodes[0]}, cluster: c}
	r.StartCommand(t, strings.NewReader("secret\n"), "user", "add", "owner").Finish().Want(0)
	r.Run("permission set owner --write .* --read .*")
	var err error
	r.owner, err = client.Dial(t.Context(), client.Config{Addr: r.Stream, User: "owner", Password: "secret"})
	harness.Must(t, err)
	t.Cleanup(r.owner.Abort)
	return r
}

// permit sets guest's permissions. It does so through each node, so that all of them know when it returns.
func (r *permissionRig) permit(reads, writes bool) {
	line := "permission set guest --configure .*"
	if reads {
		line += " --read .*"
	}
	if writes {
		line += " --write .*"
	}
	for _, n := range r.cluster.Nodes {
		rig.WantCommand(r.T, n, line, 0, "")
	}
}

// feed publishes the numbers from first to end-1 as owner.
func (r *permissionRig) feed(to string, first, end int) {
	messages := harness.Messages(end-first, func(i int) []byte { return rig.ShardedMessage(first + i) })
	harness.Must(r.T, harness.Publish(r.T.Context(), r.owner, client.PublisherConfig{Stream: to}, messages...))
}

func (r *permissionRig) wantStored(in string, messages int) {
	r.T.Helper()
	stats, err := r.owner.Stats(r.T.Context(), in)
	harness.Must(r.T, err)
	if got := int(stats[wire.StatCommittedOffset]) + 1; got != messages {
		r.T.Fatalf("%s has %d messages, want %d", in, got, messages)
	}
}

// staySilent checks for missingFor that the processes run and print nothing.
func staySilent(processes ...*process) {
	<-time.After(missingFor)
	for _, p := range processes {
		select {
		case line, open := <-p.lines:
			p.t.Fatalf("%s printed %q while a permission was missing; it runs: %t", p.name, line, open)
		default:
		}
	}
}

// An application reads one stream and writes to another. Both leaders move while its permissions are wrong.
func TestPermissions_missingForAWhile(t *testing.T) {
	harness.LongCase(t)
	roles := map[string]struct{ publisher, consumer string }{
		"java":       {"publish-resending", "consume"},
		"javascript": {"publish-reconnecting", "consume-reconnecting"},
		"python":     {"publish-reconnecting", "consume-reconnecting"},
	}
	for name, role := range roles {
		t.Run(name, func(t *testing.T) {
			p := installNamed(t, name)
			for missing, may := range map[string]struct{ read, write bool }{"read": {write: true}, "write": {read: true}, "both": {}} {
				t.Run(missing, func(t *testing.T) {
					t.Parallel()
					outlastMissingPermission(t, p, role.publisher, role.consumer, may.read, may.write)
				})
			}
		})
	}
}

func outlastMissingPermission(t *testing.T, p program, publisherRole, consumerRole string, reads, writes bool) {
	const output = "output"
	r := startPermissionRig(t)
	var transfers []string // made in advance, because the harness finds leaders as guest
	for _, name := range []string{stream, output} {
		r.Run("stream create " + name)
		harness.Must(t, r.cluster.AwaitFollowed(name))
		transfers = append(transfers, "replica transfer "+name+" "+r.cluster.Others(r.cluster.Leader(name))[0].Name)
	}
	consumer := p.play(t, consumerRole, r.Stream)
	publisher := p.playOn(t, output, publisherRole, r.Stream)
	publisher.publish(0, 100)
	r.feed(stream, 0, 100)
	consumer.receives(0, 100)

	r.permit(reads, writes)
	publisher.startRound(100)
	r.feed(stream, 100, 200)
	stored := 100
	if reads {
		consumer.receives(100, 200)
	}
	if writes {
		publisher.awaitConfirms()
		stored = 200
	}
	for _, transfer := range transfers {
		r.Run(transfer)
	}
	staySilent(consumer, publisher)
	r.wantStored(output, stored)

	r.permit(true, true)
	granted := time.Now()
	if !reads {
		consumer.receives(100, 200)
	}
	if !writes {
		publisher.awaitConfirms()
	}
	t.Logf("FIGURE %s: caught up after %.1f s", t.Name(), time.Since(granted).Seconds())
	publisher.publish(200, 300)
	r.feed(stream, 200, 300)
	consumer.receives(200, 300)
	r.wantStored(output, 300)
	checker := p.playOn(t, output, "consume", r.Stream)
	for n := range 300 {
		checker.expect(fmt.Sprintf("message %s %d %d", output, n, n))
	}
}

// The member has the library's default tracking, so it has handled messages whose offsets it has not stored yet.
func TestPermissions_javaGroupOn48Partitions(t *testing.T) {
	harness.LongCase(t)
	const partitions = 48
	p := installNamed(t, "java")
	r := startPermissionRig(t)
	r.Run(fmt.Sprint("super create ", stream, " --partitions ", partitions))
	feed := func(first, end int) (lines []string) {
		for i := range partitions {
			partition := fmt.Sprint(stream, "-", i)
			r.feed(partition, first, end)
			for n := first; n < end; n++ {
				lines = append(lines, fmt.Sprintf("message %s %d %d", partition, n, n))
			}
		}
		return lines
	}
	member := p.play(t, "consume-tracked-group", r.Stream)
	member.expectAll(feed(0, 10)...)
	r.permit(false, false)
	meanwhile := feed(10, 20)
	staySilent(member)
	r.permit(true, true)
	member.expectAll(meanwhile...)
	member.expectAll(feed(20, 30)...)
}

func TestPermissions_javaTokensLackScopes(t *testing.T) {
	harness.LongCase(t)
	p := installNamed(t, "java")
	var scopes atomic.Value
	scopes.Store(allScopes)
	r := startPermissionRig(t, p.useTokens(t, func() string { return scopes.Load().(string) })...)
	r.Run("stream create " + stream)
	harness.Must(t, r.cluster.AwaitFollowed(stream))
	publisher := p.play(t, "publish-resending", r.Stream)
	consumer := p.play(t, "consume", r.Stream)
	publisher.publish(0, 100)
	consumer.receives(0, 100)

	scopes.Store("configure:*/*")
	rig.Within(t, "both have renewed their tokens", hangs, func() bool {
		status := r.Node.Run(t, "status", "-o", "json").Out
		return strings.Contains(status, "may not read") && strings.Contains(status, "may not write")
	})
	r.feed(stream, 100, 200)
	publisher.startRound(200)
	staySilent(consumer, publisher)
	r.wantStored(stream, 200)

	scopes.Store(allScopes)
	publisher.awaitConfirms()
	consumer.receives(100, 300)
	r.wantStored(stream, 300)
}

// The stream listeners repeat nothing. The AMQP listener is cancelled, and Spring starts it again where it is configured to start.
func TestPermissions_spring(t *testing.T) {
	harness.LongCase(t)
	skipUnlessChosen(t, "spring")
	p := language{name: "spring", build: springBuild}.install(t)
	for _, boot := range []string{"boot3", "boot4"} {
		t.Run(boot, func(t *testing.T) {
			t.Parallel()
			r := startPermissionRig(t, "--amqp-addr", "localhost:0")
			application := p.startSpring(t, boot, r.Node, nettest.FreeAddress(t))
			application.expectAll(append(springLines(), "started")...)
			r.permit(false, false)
			r.feed("orders", 30, 31)
			r.feed("invoices-0", 30, 31)
			staySilent(application)
			r.permit(true, true)
			application.expectAll(slices.Concat(linesOf("amqp-listener"), []string{"amqp-listener 30", "stream-listener-eu 30", "super-stream-listener 30"})...)
		})
	}
}
