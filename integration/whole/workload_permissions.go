package whole

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
)

// This file takes permissions from the processes of workload_java.go, and checks P5. Both steps need a settled
// cluster, because a node that is cut off may go on with old definitions. Any fault may come between them.

// revocation says which permissions are missing.
type revocation struct {
	read, write bool
	// sent is the last message that was sent before the command returned. It may have been on its way.
	sent int
}

// startJava adds those processes to the application.
func (w *world) startJava() {
	l := w.workload
	user := &catalog.PutUser{Name: javaUser, Hash: cheapHash(javaUser)}
	w.demand("M5", func() string {
		result, err := w.servingNode().node().AdminParts().Cluster.Propose(context.Background(), user)
		err = cmp.Or(err, result.Err())
		return unless(err == nil, fmt.Sprint(err))
	})
	w.permit(revocation{})
	f := &flow{name: javaStream, period: 250 * time.Millisecond, declared: make(chan struct{})}
	a := &javaApp{flow: f}
	a.consumer = &javaReader{progress: progress{name: "java-consumer", flow: f}, app: a}
	a.group = &javaReader{progress: progress{name: "java-group", flow: f}, app: a, isGroup: true}
	l.java = a
	l.flows = append(l.flows, f)
	l.publishers = append(l.publishers, l.newService("publisher", f, 0, javaSession(a.publish).run))
	for _, r := range []*javaReader{a.consumer, a.group, a.group} {
		l.members = append(l.members, l.newService("member", f, 0, javaSession(r.consume).run))
	}
	go l.declare(f, 0, false)
	l.all().start()
}

// permit runs permission set without the flags of the missing permissions.
func (w *world) permit(missing revocation) {
	line := fmt.Sprint("permission set ", javaUser, " ", w.workload.vhost, unless(missing.read, " --read .*"), unless(missing.write, " --write .*"), " --configure ^other$")
	w.demand("M5", func() string {
		got := w.runCommand(w.servingNode(), line, nil)
		return unless(got.code == 0, got.String())
	})
}

// revoke takes away the permission to read, to write or both.
func (w *world) revoke(which string) {
	l := w.workload
	if w.settled == 0 || !w.protected() {
		return
	}
	if l.java == nil {
		w.startJava()
		w.awaitJava()
	}
	missing := revocation{read: which != "write", write: which != "read"}
	w.permit(missing)
	missing.sent = l.java.flow.sent()
	l.java.missing.Store(&missing)
	w.events.add("revocations", 1)
	w.events.add("revocations of "+which, 1)
	w.sleep(2 * javaRecoveryDelay)
	w.reportWorkload()
	for _, active := range l.java.group.active.Range {
		if missing.read && active.(bool) {
			w.fail("P5: a member of %s stays active without the permission to read", l.java.group.name)
		}
	}
}

// grant gives the permissions back.
func (w *world) grant() {
	a := w.workload.java
	if a == nil || a.missing.Load() == nil || !w.protected() {
		return
	}
	if missing := a.missing.Load(); missing.write {
		if last := w.readLogs(javaStream, false)[0].last().number; last > missing.sent {
			w.fail("P5: %s has stored message %d without the permission to write", javaStream, last)
		}
	}
	a.missing.Store(nil)
	w.permit(revocation{})
	w.awaitJava()
}

// awaitJava waits until a new message has passed, and both readers have all confirmed ones.
func (w *world) awaitJava() {
	a := w.workload.java
	began := time.Now()
	w.demand("P5", func() string {
		return cmp.Or(unless(a.flow.movesSince(began, javaStream), "no new message passes through "+javaStream), a.backlog())
	})
}

func (a *javaApp) backlog() string { return cmp.Or(a.consumer.backlog(), a.group.backlog()) }
