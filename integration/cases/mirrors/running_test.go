//go:build cases

package mirrors

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
	"github.com/millrace/millrace/wire"
)

// programs use the stream "s" through one address, and are never restarted. Each message is one letter.
type programs struct {
	t      *testing.T
	addr   string
	site   atomic.Pointer[string] // where addr leads
	client *client.Client
	read   map[string]func() string // what each consumer has got
}

// behindOneAddress returns programs that have only their client.
func behindOneAddress(at rig.Site) *programs {
	t := at.T
	p := &programs{t: t, read: map[string]func() string{}}
	p.leadTo(at)
	p.addr = fmt.Sprint("127.0.0.1:", harness.StartBalancer(t, func() []string { return []string{*p.site.Load()} }))
	var err error
	p.client, err = client.Open(t.Context(), client.Config{Addr: p.addr}, client.Options{Reference: "shop"})
	harness.Must(t, err)
	t.Cleanup(func() { p.client.Close() })
	return p
}

func startPrograms(at rig.Site) *programs {
	t := at.T
	p := behindOneAddress(at)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for _, name := range []string{"group", "batches", ""} {
		var got atomic.Value
		got.Store("")
		read := func() string { return got.Load().(string) }
		p.read[name] = read
		handle := func(_ context.Context, batch []client.Message) error {
			for _, m := range batch {
				got.Store(read() + string(m.Body))
			}
			return nil
		}
		running.Go(func() {
			var err error
			if name == "batches" {
				err = p.client.ConsumeBatch(t.Context(), "s", name, client.BatchOptions{}, handle)
			} else {
				err = p.client.Consume(t.Context(), "s", name, func(ctx context.Context, m client.Message) error { return handle(ctx, []client.Message{m}) })
			}
			if err != nil {
				t.Errorf("consumer %q: %v", name, err)
			}
		})
	}
	command := harness.StartCommand(t, nil, "consume", "s", "-f", "--name", "command", "--timeout", "1m", "--stream", p.addr)
	p.read["command"] = func() string { return strings.ReplaceAll(command.Out(), "\n", "") }
	return p
}

func (p *programs) leadTo(site rig.Site) { p.site.Store(new(site.Stream)) }

func (p *programs) publish(letters string) {
	p.t.Helper()
	for _, letter := range []byte(letters) {
		harness.Must(p.t, p.client.Publish(p.t.Context(), "s", client.Message{Body: []byte{letter}}))
	}
}

// want waits for the consumers with a name, and for the one without.
func (p *programs) want(named, unnamed string) {
	p.t.Helper()
	rig.Retry(p.t, 30*time.Second, func() error {
		for name, want := range map[string]string{"group": named, "batches": named, "command": named, "": unnamed} {
			if got := p.read[name](); got != want {
				return fmt.Errorf("M4: consumer %q has %q, want %q", name, got, want)
			}
		}
		return nil
	})
}

// storeFirstOffset makes the named consumers' stored offsets lower than their positions.
func storeFirstOffset(site rig.Site) {
	site.Run("tracking set s group 0 --yes --force")
	site.Run("tracking set s batches 0 --yes --force")
	site.Run("tracking set s command 0 --yes --force")
}

// Programs keep their positions through a switch and back. The old site serves no group meanwhile.
func TestRunning_followASwitch(t *testing.T) {
	t.Parallel()
	a, b := twoSites(t)
	a.Run("stream create s")
	b.Run("mirror create dr --all", wayTo(a).flag)
	p := startPrograms(a)
	p.publish("abc")
	p.want("abc", "abc")
	join := func(conn *client.Conn) error {
		_, err := conn.Subscribe(t.Context(), client.ConsumerConfig{
			Stream: "s", Offset: wire.FromOffset(0), Deliver: func(*client.Delivery) {},
			Properties: map[string]string{"single-active-consumer": "true", "name": "other"},
		})
		return err
	}
	member := a.Connect()
	harness.Must(t, join(member))

	b.Run("mirror switch dr")
	p.leadTo(b)
	rig.Eventually(t, "the old site disconnects a group's member", func() bool { return member.Err() != nil })
	a.Run("mirror create back --all --replace", wayTo(b).flag)
	same(t, "joining on the old site", client.Code(join(a.Connect())), wire.CodeStreamNotAvailable)
	p.publish("d")
	p.want("abcd", "abcd")
	a.Kill() // moves the other consumers too
	p.publish("e")
	p.want("abcde", "abcde")

	a.Restart()
	a.Await("s", mirror.CaughtUp, 5)
	a.Run("mirror switch back")
	p.leadTo(a)
	b.Kill()
	p.publish("f")
	p.want("abcdef", "abcdef")
}

// The address moves before the promotion. Named consumers wait for it, and then return to their stored offsets.
func TestRunning_rewindAfterAForcedPromotion(t *testing.T) {
	t.Parallel()
	a, b := twoSites(t)
	a.Run("stream create s")
	a.Publish(t, "s", []byte("a"), []byte("b"))
	storeFirstOffset(a)
	b.Run("mirror create dr --all", wayTo(a).flag)
	b.Await("s", mirror.CaughtUp, 2)
	b.Run("mirror status dr --wait")
	rig.Eventually(t, "R3: the offsets are copied", func() bool { return strings.Contains(b.Run("tracking list s"), "command") })
	awaitRewindPoint(b, "dr")
	b.Stop()
	p := startPrograms(a)
	p.publish("cd")
	p.want("bcd", "abcd")
	a.Kill()
	b.Restart()
	p.leadTo(b)
	b.Run("mirror promote dr --force")
	p.publish("e")
	p.want("bcd"+"be", "abcde")
}

// An import leaves no offset gap, so new messages get offsets that the consumers have passed.
func TestRunning_rewindAfterARestore(t *testing.T) {
	t.Parallel()
	a, b := twoSites(t)
	a.Run("stream create s")
	a.Publish(t, "s", []byte("a"), []byte("b"))
	storeFirstOffset(a)
	file := filepath.Join(t.TempDir(), "export")
	a.Run("stream export s", file)
	p := startPrograms(a)
	lines, input, err := os.Pipe()
	harness.Must(t, err)
	defer lines.Close()
	resuming := []string{"publish", "s", "--name", "import", "--resume", "--stream", p.addr}
	publisher := harness.StartCommand(t, lines, resuming...)
	_, _ = io.WriteString(input, "c\nd\n")
	p.want("bcd", "abcd")

	b.Run("stream import", file, "s")
	b.Publish(t, "s", []byte("x"))
	p.leadTo(b)
	a.Kill()
	p.want("bcd"+"bx", "abcdx")

	// Line 3 would make the broker drop the lost lines 1 and 2 as duplicates for ever.
	_, _ = io.WriteString(input, "e\n")
	input.Close()
	publisher.Finish().Want(1, "has lost confirmed messages")
	harness.StartCommand(t, strings.NewReader("c\nd\ne\n"), resuming...).Finish().Want(0)
	p.want("bcd"+"bxcde", "abcdxcde")
}

// Here the stream forks under consumers that are connected to it.
func TestRunning_rewindWhileConnected(t *testing.T) {
	t.Parallel()
	site := rig.Site{T: t, Node: harness.Start(t)}
	mirrorOfThree(site, "s")
	p := startPrograms(site)
	p.want("abc", "abc")
	conn := site.Connect()
	for _, name := range []string{"group", "batches", "command"} {
		rig.Eventually(t, "V13: "+name+" stores its offset", func() bool {
			offset, _ := conn.QueryOffset(t.Context(), name, "s")
			return offset == 2
		})
	}
	storeFirstOffset(site)
	site.Run("mirror promote old --force")
	p.publish("d")
	p.want("abc"+"bcd", "abcd")
}
