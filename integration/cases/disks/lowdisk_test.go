//go:build cases

package disks

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

func level(d *rig.LowDisk) string {
	d.T.Helper()
	var s admin.Status
	harness.Must(d.T, d.Node.Call("GET", "/api/v1/status", nil, &s))
	return s.Disk.Level
}

// If streams exceed their limits, retention frees space before any publisher is stopped.
func TestLowDisk_retentionFreesSpaceFirst(t *testing.T) {
	t.Parallel()
	d := rig.NewLowDisk(t, "--retention-interval", "1h")
	// Retention also runs when a message begins a new segment. With a single message,
	// only the low disk can start it, however slow the machine is.
	const size = 900 << 10
	d.Create("s", "max-age", "1s")
	pub, err := d.Conn.DeclarePublisher(d.Context(), client.PublisherConfig{Stream: "s"})
	harness.Must(t, err)
	_, err = pub.Publish(make([]byte, size))
	harness.Must(t, err)
	harness.Must(t, pub.Drain(d.Context()))
	rig.Eventually(t, "the message is too old", func() bool {
		var r admin.Retention
		harness.Must(t, d.Node.Call("GET", "/api/v1/streams/%2F/s/retention", nil, &r))
		last := r.Units[0].LastTime
		return !r.ClockDoubted && last != nil && r.Now.Sub(*last).Milliseconds() > r.MaxAgeMS
	})
	if first, _ := d.Stats("s"); first != 0 {
		t.Fatalf("retention has run: the first offset is %d", first)
	}
	d.Leave(rig.LowBelow - size/2)
	rig.Eventually(t, "retention has freed space", func() bool { return d.Describe("s").FirstOffset > 0 && level(d) == "ok" })
	d.Publish("s", 1)
	if log := d.Node.Log(); !strings.Contains(log, "retention runs now") || strings.Contains(log, "disk alarm") {
		t.Error("the log does not tell of retention alone")
	}
	wantMetric(d.NumberedNode, "millrace_disk_alarm", 0)
}

// If all streams are within their limits, the node stops publishers. Consumers, queries, stored
// offsets and deletions continue. Deleting a stream ends the alarm, and the waiting messages are
// confirmed.
func TestLowDisk_alarm(t *testing.T) {
	t.Parallel()
	d := rig.NewLowDisk(t)
	d.Create("s")
	d.Create("doomed")
	d.Units("s", 5)
	d.Units("doomed", 120)
	pub, err := d.Conn.DeclarePublisher(d.Context(), client.PublisherConfig{Stream: "s"})
	harness.Must(t, err)
	d.Leave(rig.AlarmBelow - rig.MiB)
	rig.Eventually(t, "the alarm is there", func() bool { return level(d) == "alarm" })
	wantMetric(d.NumberedNode, "millrace_disk_alarm", 1)
	wantMetric(d.NumberedNode, "millrace_disk_low", 1)
	wantMetric(d.NumberedNode, "millrace_disk_alarm_below_bytes", rig.AlarmBelow)

	// Publishers: a new one is refused, one that is there is not read any more.
	other := rig.Dial(t, d.Node)
	defer other.Abort()
	if _, err := other.DeclarePublisher(d.Context(), client.PublisherConfig{Stream: "s"}); client.Code(err) != wire.CodePreconditionFailed {
		t.Errorf("declared during the alarm: %v", err)
	}
	_, err = pub.Publish(rig.NumberedMessage(d.Next["s"]))
	harness.Must(t, err)
	harness.Must(t, pub.Flush())
	d.Next["s"]++
	rig.Eventually(t, "the publisher's connection is blocked", func() bool {
		n, err := d.Node.Metric("/metrics", "millrace_blocked_connections")
		harness.Must(t, err)
		return n == 1
	})
	if _, next := (&rig.NumberedNode{T: t, Node: d.Node, Conn: other}).Stats("s"); next != d.Next["s"]-1 || pub.Unconfirmed() != 1 {
		t.Errorf("M3: %d messages are there, %d are unconfirmed", next, pub.Unconfirmed())
	}

	// All others go on.
	if first, err := rig.ReadNumbered(d.Context(), other, "s", rig.FromFirst, d.Next["s"]-1); err != nil || first != 0 {
		t.Errorf("%sread from %d: %v", rig.IfAnswered("V1", err), first, err)
	}
	harness.Must(t, other.StoreOffset("r", "s", 7))
	if stored, err := other.QueryOffset(d.Context(), "r", "s"); err != nil || stored != 7 {
		t.Errorf("%sstored offset %d: %v", rig.IfAnswered("V13", err), stored, err)
	}
	harness.Must(t, other.Create(d.Context(), "new", nil))
	harness.Must(t, other.Delete(d.Context(), "new"))

	harness.Must(t, other.Delete(d.Context(), "doomed")) // 8 MB
	rig.Eventually(t, "the alarm is over", func() bool { return level(d) == "ok" })
	harness.Must(t, pub.Drain(d.Context()))
	d.Publish("s", 10)
	d.Read("s", rig.FromFirst)
	wantMetric(d.NumberedNode, "millrace_disk_alarm", 0)
	wantMetric(d.NumberedNode, "millrace_blocked_connections", 0)
	log := d.Node.Log()
	for _, line := range []string{"disk alarm: publishers are stopped", "disk alarm is over: publishers resume", "disk.free_min"} {
		if strings.Count(log, line) == 0 {
			t.Errorf("the log does not say %q", line)
		}
	}
	if n := strings.Count(log, "disk alarm:"); n != 1 {
		t.Errorf("the log tells %d times of one alarm", n)
	}
}

// A node can stop and start during the alarm, and then raises the alarm again.
func TestLowDisk_restart(t *testing.T) {
	t.Parallel()
	d := rig.NewLowDisk(t)
	d.Create("s")
	d.Units("s", 5)
	blocked := rig.Dial(t, d.Node)
	defer blocked.Abort()
	pub, err := blocked.DeclarePublisher(d.Context(), client.PublisherConfig{Stream: "s"})
	harness.Must(t, err)
	d.Leave(rig.AlarmBelow - rig.MiB)
	rig.Eventually(t, "the alarm is there", func() bool { return level(d) == "alarm" })
	_, err = pub.Publish(rig.NumberedMessage(d.Next["s"])) // which the node does not read
	harness.Must(t, err)
	harness.Must(t, pub.Flush())
	d.Restart(func() {
		if code := d.Node.Stop(); code != 0 {
			t.Errorf("stopped with %d", code)
		}
	})
	rig.Eventually(t, "the alarm is there again", func() bool { return level(d) == "alarm" })
	d.Read("s", rig.FromFirst)
	if _, err := d.Conn.DeclarePublisher(d.Context(), client.PublisherConfig{Stream: "s"}); client.Code(err) != wire.CodePreconditionFailed {
		t.Errorf("declared during the alarm: %v", err)
	}
	d.Leave(rig.LowBelow + rig.MiB)
	rig.Eventually(t, "the alarm is over", func() bool { return level(d) == "ok" })
	d.Publish("s", 10)
}

// Our client and publish wait for the end of an alarm, and name it if their time runs out.
func TestLowDisk_newPublishersWait(t *testing.T) {
	t.Parallel()
	d := rig.NewLowDisk(t)
	d.Create("s")
	d.Leave(rig.AlarmBelow - rig.MiB)
	rig.Eventually(t, "the alarm is there", func() bool { return level(d) == "alarm" })
	open := func(patience time.Duration) *client.Client {
		c, err := client.Open(t.Context(), client.Config{Addr: d.Node.Stream}, client.Options{Patience: patience})
		harness.Must(t, err)
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	command := d.Node.StartCommand(t, strings.NewReader("m\n"), "publish", "s", "--timeout", "2m")
	confirmation, err := open(2*time.Minute).Send(t.Context(), "s", client.Message{})
	harness.Must(t, err)

	if err := open(time.Second).Publish(t.Context(), "s", client.Message{}); !strings.Contains(fmt.Sprint(err), "disk alarm") {
		t.Errorf("after the client's patience: %v", err)
	}
	rig.WantCommand(t, d.Node, "publish s --timeout 3s", 4, "by a disk alarm")
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := confirmation.Wait(ended); !strings.Contains(fmt.Sprint(err), "disk alarm") {
		t.Errorf("after the end of the context: %v", err)
	}

	d.Leave(2 * rig.AlarmBelow)
	harness.Must(t, confirmation.Wait(t.Context()))
	if code := command.Wait(rig.UsableWithin); code != 0 {
		t.Errorf("publish exits with %d", code)
	}
}
