//go:build cases

package operations

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// wantMessages is wantOutput for a consumer, which must print exactly the messages. The pattern rest is for its errors.
func wantMessages(t *testing.T, c *harness.Command, code int, messages, rest string) {
	t.Helper()
	if c.Wait(time.Minute) == code && c.Out() != messages {
		t.Errorf("I9: the consumer has printed %q, want %q", c.Out(), messages)
	}
	wantOutput(t, c, code, "^"+messages+rest)
}

// wantOutput waits for a command, and matches pattern against its output followed by its errors.
func wantOutput(t *testing.T, c *harness.Command, code int, pattern string) {
	t.Helper()
	if got := c.Wait(time.Minute); got != code || !regexp.MustCompile("(?s)"+pattern).MatchString(c.Out()+c.Err()) {
		t.Errorf("exit %d, want %d and %q:\n%.2000s%s", got, code, pattern, c.Out(), c.Err())
	}
}

func TestCommandLine_wrongPort(t *testing.T) {
	t.Parallel()
	n := harness.StartSecure(t)
	wantOutput(t, n.StartCommand(t, nil, "consume", "s", "--stream", n.StreamTLS), 6, "speaks TLS.*try: +--tls")
	wantOutput(t, n.StartCommand(t, nil, "stream", "list", "--addr", n.HTTPTLS), 2, "speaks TLS.*try: +--addr https")
	wantOutput(t, n.StartCommand(t, nil, "publish", "s", "--stream", strings.TrimPrefix(n.HTTP, "http://"), "--timeout", "1s"), 6, "speaks HTTP")
	wantOutput(t, n.StartCommand(t, nil, "consume", "s", "--tls"), 6, "does not speak TLS")

	profiles := "MILLRACE_PROFILES=" + filepath.Join(t.TempDir(), "profiles.toml")
	local := strings.NewReplacer("127.0.0.1", "localhost")
	harness.Run(t, profiles, "profile", "add", "p", "--stream", local.Replace(n.StreamTLS), "--addr", local.Replace(n.HTTPTLS), "--ca", n.File("ca.crt"))
	harness.Run(t, profiles, "stream", "create", "s", "--profile", "p")
	harness.Run(t, profiles, "consume", "s", "--profile", "p")
}

func TestCommandLine_longLines(t *testing.T) {
	t.Parallel()
	n := harness.Start(t, "MILLRACE_STREAM__FRAME_MAX=4MiB")
	wantOutput(t, n.StartCommand(t, nil, "stream", "create", "s"), 0, "created")
	fits := strings.Repeat("x", 3<<20) + "\n"
	for _, size := range []int{4 << 20, 17 << 20} {
		wantOutput(t, n.StartCommand(t, strings.NewReader(fits+strings.Repeat("y", size)), "publish", "s"), 1, `line 2 does not fit.*lines 1 to 1 are confirmed\n.*stream.frame_max`)
	}
	if out := harness.Run(t, "consume", "s", "--stream", n.Stream); out != fits+fits {
		t.Errorf("M3: read %d bytes, want %d", len(out), 2*len(fits))
	}
}

func TestCommandLine_malformedSubBatch(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	wantOutput(t, n.StartCommand(t, nil, "stream", "create", "s"), 0, "created")
	wantOutput(t, n.StartCommand(t, strings.NewReader("before"), "publish", "s"), 0, "confirmed")
	raw, err := client.DialRaw(t.Context(), n.Stream)
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close()
	var frame wire.PublishBuilder
	frame.Begin(nil, 1, 0)
	frame.AddSubBatch(1, uint8(chunk.CompressionGzip), 2, 100, []byte("not gzip"))
	_, opened := raw.Handshake(client.Config{})
	_, declared := raw.Request(&wire.DeclarePublisher{Correlation: 6, Stream: "s"})
	_, sent := raw.Write(frame.End())
	_, confirmed := raw.NextCommand()
	if err := errors.Join(opened, declared, sent, confirmed); err != nil {
		t.Fatal(err)
	}
	wantOutput(t, n.StartCommand(t, strings.NewReader("after"), "publish", "s"), 0, "confirmed")
	wantMessages(t, n.StartCommand(t, nil, "consume", "s"), 1, "before\n", ".*malformed sub-batch.*consume s --offset 3 ")
	wantMessages(t, n.StartCommand(t, nil, "consume", "s", "--offset", "3"), 0, "after\n", "$")
}

func TestCommandLine_followFromBeyondTheEnd(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	w := &rig.World{T: t, Node: n}
	w.Change("POST", "/api/v1/streams", admin.CreateStream{Name: "s"})
	byOffset := n.StartCommand(t, nil, "consume", "s", "-f", "--offset", "2", "--count", "1")
	byTime := n.StartCommand(t, nil, "consume", "s", "-f", "--offset", "@2200-01-01T00:00:00Z")
	rig.Eventually(t, "both subscribe", func() bool {
		return len(rig.GetJSON[admin.Across[admin.Consumer]](w.T, w.Node, "/api/v1/consumers").Items) == 2
	})
	w.Run("a\n", "publish", "s")
	w.Run("b\nc\n", "publish", "s")
	wantMessages(t, byOffset, 0, "c\n", "note: offset 2 is beyond the end")
	byTime.Signal(syscall.SIGINT)
	wantOutput(t, byTime, 0, "^$")
}

func TestCommandLine_interruptedBenchmark(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	for _, kind := range []string{"produce", "e2e", "tracking"} {
		c := n.StartCommand(t, nil, "bench", kind, kind, "--rate", "200", "--frame", "1", "--time", "1h")
		rig.Eventually(t, "the benchmark publishes", func() bool {
			streams := rig.GetJSON[[]admin.Stream](t, n, "/api/v1/streams")
			return len(streams) == 1 && streams[0].Messages > 50
		})
		c.Signal(syscall.SIGINT)
		wantOutput(t, c, 130, "^KIND.*\n"+kind+" .*interrupted")
	}
}

func TestCommandLine_superStreamLosesANode(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	wantOutput(t, c.Nodes[1].StartCommand(t, nil, "super", "create", "s", "--binding-keys", "a,b,c"), 0, "3 partitions\n")
	victim := c.Leader("s-b")
	n := c.Others(victim)[0]
	described := func(pattern string) {
		rig.Eventually(t, "describe shows "+pattern, func() bool {
			return regexp.MustCompile(pattern).MatchString(harness.Run(t, "super", "describe", "s", "--addr", n.HTTP))
		})
	}
	wantOutput(t, n.StartCommand(t, strings.NewReader("1\n2\n"), "publish", "s", "--routing-key", "b"), 0, "confirmed")
	wantOutput(t, n.StartCommand(t, nil, "tracking", "set", "s-b", "app", "0"), 0, "moved")
	described(`s-b +b +2 .* 3 of 3 +1\n`)
	reader := n.StartCommand(t, nil, "consume", "s", "--last", "1", "-f", "--count", "2")
	rig.Eventually(t, "V10: the reader starts", func() bool { return reader.Out() != "" })
	victim.Kill()
	wantOutput(t, n.StartCommand(t, strings.NewReader("3\n"), "publish", "s", "--routing-key", "b", "--name", "once"), 0, "confirmed")
	wantMessages(t, reader, 0, "2\n3\n", "")
	described(`s-b +b +3 .* 2 of 3 +2\n`)
}

// Each partition gets its own lines once and in order, although one loses its leader in the middle.
func TestCommandLine_keyInEachLineLosesANode(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	wantOutput(t, c.Nodes[1].StartCommand(t, nil, "super", "create", "s", "--binding-keys", "a,b"), 0, "2 partitions\n")
	victim := c.Leader("s-b")
	at := "--stream=" + strings.Join(c.Addrs(), ",")
	in, feed := io.Pipe()
	defer feed.Close()
	publishing := harness.StartCommand(t, in, "publish", "s", "--routing-separator", ":", "--name", "once", at)
	reading := harness.StartCommand(t, nil, "consume", "s-b", "-f", "--offset", "first", at)
	const total = 200
	for i := range total {
		if i == total/2 {
			awaitLine(t, reading, 10)
			victim.Kill()
		}
		fmt.Fprintf(feed, "a:%s\nb:%[1]s\n", line(i))
	}
	feed.Close()
	wantOutput(t, publishing, 0, "400 messages confirmed")
	for _, partition := range []string{"s-a", "s-b"} {
		expectLines(t, partition, harness.Run(t, "consume", partition, at), total)
	}
}
