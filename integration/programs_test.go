package integration

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// The README's Go programs are short, and they work: each run of the consumer prints only what the
// publisher has added since the run before.
func TestReadme_goPrograms(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../README.md")
	if err != nil {
		t.Fatal(err)
	}
	blocks := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(string(text), -1)
	if len(blocks) != 2 {
		t.Fatalf("the README has %d blocks of Go, and this test runs two", len(blocks))
	}
	n := harness.Start(t)
	conn := rig.Dial(t, n)
	defer conn.Close()
	if err := conn.Create(t.Context(), "orders", nil); err != nil {
		t.Fatal(err)
	}
	publisher, consumer := buildProgram(t, blocks[0][1], n.Stream), buildProgram(t, blocks[1][1], n.Stream)
	ctx, cancel := context.WithTimeout(t.Context(), 2*rig.UsableWithin)
	defer cancel()
	for offset := range 2 {
		if out, err := exec.CommandContext(ctx, publisher).CombinedOutput(); err != nil {
			t.Fatalf("the publisher: %v: %s", err, out)
		}
		run := exec.CommandContext(ctx, consumer)
		run.Stderr = t.Output()
		out, err := run.StdoutPipe()
		if err == nil {
			err = run.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		line, _ := bufio.NewReader(out).ReadString('\n')
		_ = run.Process.Signal([]os.Signal{syscall.SIGTERM, os.Interrupt}[offset]) // Wait tells if it has ended early
		if err, want := run.Wait(), fmt.Sprintln(offset, "hello map[region:eu]"); err != nil || line != want {
			t.Fatalf("the consumer printed %q, want %q: %v", line, want, err)
		}
	}
}

// buildProgram compiles a function main, with its imports and the address of the test's node.
func buildProgram(t *testing.T, main, addr string) (binary string) {
	t.Helper()
	const linesMax, readmeAddr = 15, "localhost:5552"
	if lines := strings.Count(main, "\n"); lines > linesMax || !strings.Contains(main, readmeAddr) {
		t.Fatalf("a program must connect to %s in at most %d lines; this one has %d:\n%s", readmeAddr, linesMax, lines, main)
	}
	source := "package main\n"
	for _, path := range []string{"context", "fmt", "log", "os", "os/signal", "syscall", "github.com/millrace/millrace/client"} {
		if regexp.MustCompile(`\b` + filepath.Base(path) + `\.`).MatchString(main) {
			source += fmt.Sprintf("import %q\n", path)
		}
	}
	binary = filepath.Join(t.TempDir(), "program")
	if err := os.WriteFile(binary+".go", []byte(source+strings.ReplaceAll(main, readmeAddr, addr)), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("go", "build", "-ldflags=-s -w", "-o", binary, binary+".go").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return binary
}

// A stream's leader is killed while a Client publishes, and while its handler is in the middle of a
// call. That call lasts until the new leader has confirmed the rest. The handler gets each message
// once and in order, and never two at a time.
func TestClient_slowHandlerAndKilledLeader(t *testing.T) {
	t.Parallel()
	const total, slowAt = 3000, 250
	cluster := harness.StartCluster(t, 3)
	ctx, cancel := context.WithTimeout(t.Context(), 3*rig.UsableWithin)
	defer cancel()
	c, err := client.Open(ctx, client.Config{Addrs: cluster.Addrs()}, client.Options{Reference: "shop"})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.DeclareStream(ctx, "orders", nil); err != nil {
		t.Fatal(err)
	}
	send := func(from, to int) {
		for i := from; i < to; i++ {
			if _, err := c.Send(ctx, "orders", client.Message{ID: strconv.Itoa(i)}); err != nil {
				t.Fatal(err)
			}
		}
	}
	send(0, total/3)
	leader := cluster.Leader("orders")
	var calls atomic.Int32
	next := 0
	err = c.Consume(ctx, "orders", "billing", func(_ context.Context, m client.Message) error {
		defer calls.Add(-1)
		if running := calls.Add(1); running != 1 || m.ID != strconv.Itoa(next) {
			return fmt.Errorf("got message %s in place of %d, with %d calls running", m.ID, next, running)
		}
		next++
		switch next {
		case slowAt:
			send(total/3, 2*total/3)
			leader.Kill()
			send(2*total/3, total)
			return c.Flush(ctx)
		case total:
			cancel()
		}
		return nil
	})
	if err != nil || next != total {
		t.Fatalf("%d of %d messages were handled: %v", next, total, err)
	}
	conn := rig.Dial(t, cluster.Others(leader)[0])
	defer conn.Close()
	if stored, err := conn.QueryOffset(t.Context(), "billing", "orders"); err != nil || stored != total-1 {
		t.Errorf("the stored offset is %d: %v", stored, err)
	}
}
