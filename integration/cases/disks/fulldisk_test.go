//go:build cases

package disks

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// On a full disk a node confirms only what it has stored, consumers continue, and the node can stop
// and start. When there is space again, each message of a named publisher is stored once.
func TestFullDisk(t *testing.T) {
	t.Parallel()
	disk := rig.SmallDisk(t, "24m")
	n := harness.StartIn(t, filepath.Join(disk, "data"), "--disk-free-min", "0") // to the last byte
	f := &fullDisk{t: t, node: n, disk: disk, ledger: harness.NewLedger()}
	conn := rig.Dial(f.t, f.node)
	if err := conn.Create(t.Context(), "s", map[string]string{"stream-max-segment-size-bytes": "1000000"}); err != nil {
		t.Fatal(err)
	}
	conn.Close()
	f.publish(1_000)

	f.fill()
	f.publishInVain()
	f.changeMetadata()
	f.read() // on a full disk
	f.release()
	f.publish(1_000)

	f.fill()
	f.publishInVain()
	f.changeMetadata()
	// The node may report that it had no space for its last writes, but it must exit.
	if code := n.Stop(); code != 0 && !strings.Contains(n.Log(), "stopped with an error") {
		t.Errorf("stopped on a full disk with %d, and no word why", code)
	}
	f.restart()
	f.publish(1_000)
	f.read()
}

// fullDisk has one named publisher, and a disk that a ballast file fills.
type fullDisk struct {
	t      *testing.T
	node   *harness.Node
	disk   string
	ledger *harness.Ledger
	sent   uint64 // message n has publishing id n
	known  uint64 // the highest id that was confirmed
}

func (f *fullDisk) ballast() string { return filepath.Join(f.disk, "ballast") }

// fill uses up all free space.
func (f *fullDisk) fill() {
	f.t.Helper()
	file, err := os.Create(f.ballast())
	if err != nil {
		f.t.Fatal(err)
	}
	defer file.Close()
	for page := make([]byte, 4096); err == nil; {
		_, err = file.Write(page)
	}
}

func (f *fullDisk) release() {
	f.t.Helper()
	if err := os.Remove(f.ballast()); err != nil {
		f.t.Error(err)
	}
}

// declare opens the publisher as soon as the stream has a leader.
func (f *fullDisk) declare(ctx context.Context, conn *client.Conn) *client.Publisher {
	f.t.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for {
		pub, err := conn.DeclarePublisher(ctx, client.PublisherConfig{
			Stream: "s", Reference: "p", Confirmed: func(ids []uint64) {
				for _, id := range ids {
					f.ledger.Confirmed(1, id)
				}
			},
		})
		if client.Code(err) != wire.CodeStreamNotAvailable {
			if err != nil {
				f.t.Fatal(err)
			}
			return pub
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			f.t.Fatalf("no leader: %v", ctx.Err())
		}
	}
}

// publish sends the missing messages and count new ones, and waits for all confirms.
func (f *fullDisk) publish(count uint64) {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(f.t.Context(), rig.UsableWithin)
	defer cancel()
	conn := rig.Dial(f.t, f.node)
	defer conn.Close()
	pub := f.declare(ctx, conn)
	if pub.Last() < f.known {
		f.t.Errorf("V15: the node knows %d, and confirmed %d", pub.Last(), f.known)
	}
	upTo := f.sent + count
	for id := f.known + 1; id <= upTo; id++ {
		f.send(pub, id)
	}
	if err := pub.Drain(ctx); err != nil {
		f.t.Fatalf("publish with space: %v", err)
	}
	f.known = upTo
}

func (f *fullDisk) send(pub *client.Publisher, id uint64) {
	f.sent = max(f.sent, id)
	f.ledger.Sent(1, id)
	_ = pub.Send(id, harness.AppendMessage(nil, 1, id, 1_000)) // the node may give up the publisher
}

// publishInVain sends until the node ends the publisher or makes it wait.
func (f *fullDisk) publishInVain() {
	f.t.Helper()
	conn := rig.Dial(f.t, f.node)
	defer conn.Abort()
	ctx, cancel := context.WithTimeout(f.t.Context(), rig.UsableWithin)
	defer cancel()
	pub := f.declare(ctx, conn)
	for err := error(nil); err == nil; {
		for range 100 {
			f.send(pub, f.sent+1)
		}
		wait, cancel := context.WithTimeout(ctx, time.Second)
		err = pub.Drain(wait)
		cancel()
	}
}

// changeMetadata asks for more changes than the metadata's file can hold. The node must survive
// that; its answer does not matter.
func (f *fullDisk) changeMetadata() {
	f.t.Helper()
	conn := rig.Dial(f.t, f.node)
	defer conn.Abort()
	var names []string
	for i := range 200 {
		names = append(names, fmt.Sprintf("partition-%d", i))
	}
	ctx, cancel := context.WithTimeout(f.t.Context(), time.Second)
	defer cancel()
	if err := conn.CreateSuperStream(ctx, "super", names, names, nil); err == nil {
		f.t.Error("200 streams fit on a full disk")
	}
}

// restart starts the node on a full disk, and frees space when the node asks for some. The node
// must wait, or exit with a clear message.
func (f *fullDisk) restart() {
	f.t.Helper()
	const waits = "waits for space"
	before := strings.Count(f.node.Log(), waits)
	started, released := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(released)
		tick := time.NewTicker(10 * time.Millisecond)
		defer tick.Stop()
		for strings.Count(f.node.Log(), waits) == before {
			select {
			case <-tick.C:
			case <-started: // it made do with what it had, or ended
				f.release()
				return
			}
		}
		f.release()
	}()
	err := f.node.TryRestart()
	close(started)
	<-released
	if err != nil {
		if !strings.Contains(f.node.Log(), "does not start") || !strings.Contains(f.node.Log(), "no space left on device") {
			f.t.Errorf("no start on a full disk, and no word why: %v", err)
		}
		f.node.Restart()
	}
}

// read compares the stream with the ledger.
func (f *fullDisk) read() {
	f.t.Helper()
	rig.CheckStream(f.t, f.node, "s", f.ledger, "read the stream")
}
