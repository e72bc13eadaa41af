package whole

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/wire"
)

// This file grows the super streams, and checks P1, P2 and P4 with the requests that RabbitMQ's libraries send.

// These consumers have an offset in one of the first partitions, and are away while the input grows.
const (
	absentName = "reports"
	javaName   = "java"
)

// formerName is away too, and has an offset in both, because a binding gives only such a name a start.
const formerName = "former"

// watcherName is connected while the input grows, and stores nothing.
const watcherName = "watcher"

func partitionName(super string, i int) string { return fmt.Sprint(super, "-", i) }

// serves tells whether a machine is a ready node of the application's cluster.
func (w *world) serves(m *machine) bool {
	isStandby := w.route != nil && !w.route.isPrimary(m.number)
	return m.node() != nil && m.removal == staying && !isStandby
}

// servingNode returns the first such node, or nil.
func (w *world) servingNode() *machine {
	if serving := w.where(w.serves); len(serving) > 0 {
		return serving[0]
	}
	return nil
}

// administer changes a stream or super stream of the application, and tells whether that has succeeded.
func (w *world) administer(method, kind, path, body string) bool {
	via := w.servingNode()
	return via != nil && accepted(w.await(w.request(via, method, "/api/v1/"+kind+"/"+url.PathEscape(w.workload.vhost)+"/"+path, body)))
}

func (w *world) setOffset(stream, name, body string) bool {
	return w.administer(http.MethodPut, "streams", stream+"/tracking/"+name+"?accept=connected", body)
}

// storeAbsent gives the consumers that are away their offsets, and tells whether that has succeeded.
func (w *world) storeAbsent() bool {
	for i, name := range []string{absentName, javaName} {
		stream := partitionName(inputName, i)
		if !w.setOffset(stream, name, `{"offset":1}`) || !w.setOffset(stream, formerName, `{"offset":1}`) {
			return false
		}
	}
	return true
}

// grow may fail, like each call during a fault.
func (w *world) grow(super string, count int) {
	via := w.servingNode()
	if via == nil {
		return
	}
	before, exists := via.node().AdminParts().Cluster.View().SuperStream(w.workload.vhost, super)
	if !exists {
		return
	}
	if super == inputName && !w.storeAbsent() {
		return
	}
	watching, leave := context.WithCancel(context.Background())
	defer leave()
	watched := super == inputName && w.workload.calm.since(time.Now()) && w.watchInput(watching, leave) == nil
	if w.administer(http.MethodPost, "super-streams", super+"/grow?accept=publisher", fmt.Sprintf(`{"partitions":%d}`, len(before.Partitions)+count)) {
		w.events.add("added partitions", count)
		if super == inputName && count > 1 {
			w.events.add("growths by several", 1)
		}
		if watched && watching.Err() == nil {
			for i := range count {
				w.workload.watched = append(w.workload.watched, partitionName(super, len(before.Partitions)+i))
			}
		}
	}
}

// commandForWorkload runs a command in the application's virtual host. A node must serve it.
func (w *world) commandForWorkload(format string, args ...any) (got outcome) {
	line := fmt.Sprintf(format, args...) + " --vhost " + w.workload.vhost
	w.pass(func() { got = w.runCommand(w.servingNode(), line, nil) })
	return got
}

// bind adds a partition to the input with exchange bind. It acts only in a healthy cluster.
func (w *world) bind() {
	l := w.workload
	if !w.protected() || l.calm.began.Load() == nil || !w.storeAbsent() {
		return
	}
	key := len(w.partitionsOf(inputName, true))
	stream := partitionName(inputName, key)
	if w.commandForWorkload("stream create %s", stream).code != 0 {
		return
	}
	l.bound = append(l.bound, stream)
	if got := w.commandForWorkload("exchange bind --yes %s %s --binding-key %d", inputName, stream, key); got.code != 0 || got.says("no start") {
		l.startMissed = true
		return
	}
	w.events.add("bound partitions", 1)
}

// watchInput subscribes until ctx ends, and calls ended if the broker ends that earlier.
func (w *world) watchInput(ctx context.Context, ended func()) error {
	stream := partitionName(inputName, 1)
	c, err := client.DialLeader(ctx, w.checkerConfig(), stream)
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, c.Abort)
	_, err = c.Subscribe(ctx, client.ConsumerConfig{
		Stream: stream, Offset: client.Next(), Properties: map[string]string{"name": watcherName},
		Deliver: func(*client.Delivery) {}, Ended: func(error) { ended() },
	})
	return err
}

// checkStarts subscribes to the input in each way, once it has grown.
func (w *world) checkStarts(logs []storedLog) {
	if len(logs) == firstPartitions {
		return
	}
	alone := map[string]string{"name": absentName}
	member := memberOf(absentName)
	renamed := memberOf(w.copyOffsets())
	if old := logs[0]; len(old.entries) > 2 {
		allowed := []uint64{old.entries[2].offset}
		if w.workload.recovered {
			allowed = append(allowed, old.entries[0].offset)
		}
		w.expectStart("M4", old.stream, member, client.Next(), allowed...)
		w.expectStart("P4", old.stream, renamed, client.Next(), allowed...)
		w.expectStart("P1", old.stream, member, client.First(), old.entries[0].offset)
	}
	for _, log := range logs[firstPartitions:] {
		first := log.entries[0].offset
		last := log.entries[len(log.entries)-1].offset
		if !w.workload.startMissed {
			w.expectStart("P4", log.stream, renamed, client.Next(), first)
		}
		if slices.Contains(w.workload.bound, log.stream) { // the other names have no start there
			continue
		}
		for _, properties := range []map[string]string{alone, member} {
			w.expectStart("P1", log.stream, properties, client.Next(), first)
			w.expectStart("P1", log.stream, properties, wire.FromOffset(last), last)
			w.expectStart("P1", log.stream, properties, wire.OffsetSpec{Type: wire.OffsetLast}, log.lastChunk)
			w.expectStart("P1", log.stream, properties, wire.FromTimestamp(log.lastTime), log.firstAtLastTime)
		}
		if slices.Contains(w.workload.watched, log.stream) {
			w.expectStart("P1", log.stream, map[string]string{"name": watcherName}, client.Next(), first)
		}
		w.expectStart("P2", log.stream, map[string]string{"name": javaName}, client.Next(), first)
		w.events.add("checked starts", 1)
	}
}

func memberOf(group string) map[string]string {
	return map[string]string{"name": group, "single-active-consumer": "true", "super-stream": inputName}
}

// copyOffsets renames the group formerName. It returns a name that no earlier check has used.
func (w *world) copyOffsets() (name string) {
	w.workload.copies++
	name = fmt.Sprint("renamed", w.workload.copies)
	w.demand("P4", func() string {
		got := w.commandForWorkload("tracking copy --yes %s %s %s", inputName, formerName, name)
		return unless(got.code == 0, got.String())
	})
	w.events.add("copied offsets", 1)
	return name
}

func (w *world) expectStart(rule, stream string, properties map[string]string, asked wire.OffsetSpec, allowed ...uint64) {
	w.demand(rule, func() string {
		got, err := firstDelivered(w.checkerConfig(), client.ConsumerConfig{Stream: stream, Offset: asked, Properties: properties})
		if err != nil {
			return fmt.Sprintf("a consumer with %v that asks for %v gets nothing from %s: %v", properties, asked, stream, err)
		}
		if !slices.Contains(allowed, got) {
			w.fail("%s: a consumer with %v that asks for %v begins %s at %d, not at one of %v", rule, properties, asked, stream, got, allowed)
		}
		return ""
	})
}

func firstDelivered(config client.Config, subscription client.ConsumerConfig) (offset uint64, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Second)
	defer cancel()
	isJava := subscription.Properties["name"] == javaName
	if isJava {
		config.Properties = map[string]string{"platform": "Java"}
	}
	c, err := client.DialLeader(ctx, config, subscription.Stream)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	if isJava { // its manual tracking stores 0 by itself, and later takes that for "no offset"
		_ = c.StoreOffset(javaName, subscription.Stream, 0) // the query fails too
		if _, _, err := c.QueryPosition(ctx, javaName, subscription.Stream); err != nil {
			return 0, err
		}
	}
	err = receive(ctx, c, subscription, func(d *client.Delivery) bool {
		entries := entriesOf(d)
		if len(entries) > 0 {
			offset = entries[0].offset
		}
		return len(entries) == 0
	})
	return offset, err
}
