//go:build unix

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/millracetest"
	"github.com/millrace/millrace/node/config"
)

// TestMain lets the test's binary act as a worker. Every 350th invoice fails, so its batch is retried after
// a part of it is stored. With HANG_AT, the worker hangs in the middle of a batch, where the test can kill it.
func TestMain(m *testing.M) {
	url := os.Getenv("RELAY_URL")
	if url == "" {
		os.Exit(m.Run())
	}
	var calls atomic.Int64
	if err := work(url, func(order []byte) ([]byte, error) {
		switch n := calls.Add(1); {
		case fmt.Sprint(n) == os.Getenv("HANG_AT"):
			log.Print("hanging")
			select {}
		case n%350 == 0:
			return nil, errors.New("no price")
		case string(order) == "huge":
			return make([]byte, 2<<20), nil
		}
		return invoiceFor(order)
	}); err != nil {
		log.Fatal(err)
	}
}

func TestRelay_exactlyOnceThroughFaults(t *testing.T) {
	s := newSite(t)
	a := s.startWorker()
	s.order(1000)
	s.awaitInvoices()

	t.Log("workers join, and are killed in a batch; their partitions return to the first one")
	for range 2 {
		victim := s.startWorker("HANG_AT=130")
		s.order(1500)
		s.await("the worker hangs", func() bool { return victim.logged("hanging") > 0 })
		s.awaitPartitions(partitions - 1)
		s.must(victim.Process.Kill())
		s.awaitInvoices()
	}

	t.Log("a worker joins, and leaves at work")
	b := s.startWorker()
	s.order(2000)
	s.stop(b)
	s.awaitInvoices()

	t.Log("the permission is revoked, and a worker leaves with failed batches")
	b = s.startWorker()
	s.allowWrites("^orders")
	s.order(2000)
	s.await("both are refused", func() bool { return min(a.logged("code 16"), b.logged("code 16")) >= partitions })
	s.stop(b)

	t.Log("the disk alarm stops the backlog")
	usual := s.settings.Disk.FreeMin
	s.settings.Disk.FreeMin = 1 << 50
	s.node.Restart(t)
	s.allowWrites(".*")
	s.await("batches fail in the alarm", func() bool { return a.logged("code 17")+a.logged("alarm") >= partitions })
	s.settings.Disk.FreeMin = usual
	s.node.Restart(t)

	t.Log("the first worker is killed at work")
	b = s.startWorker()
	s.order(2000)
	s.must(a.Process.Kill())
	s.awaitInvoices()
	s.stop(b)

	if a.logged("no price") == 0 {
		t.Error("no batch was retried")
	}
	s.checkInvoices(10_000)
}

func TestRelay_deadLettersALargeResult(t *testing.T) {
	s := newSite(t)
	s.must(s.broker.Publish(s.ctx, "orders", client.Message{Body: []byte("huge"), RoutingKey: "1"}))
	s.order(100)
	s.startWorker()
	s.awaitInvoices()
	s.checkInvoices(100)
	if err := s.broker.Consume(s.ctx, "invoicing-dead", "", func(context.Context, client.Message) error { return io.EOF }); !errors.Is(err, io.EOF) {
		t.Errorf("there is no dead letter: %v", err)
	}
}

func TestRelay_isTheGuidesRecipe(t *testing.T) {
	guide, err := os.ReadFile("../../docs/go.md")
	if err != nil {
		t.Skip("this is a copy of the module")
	}
	source, _ := os.ReadFile("relay.go")
	if _, code, found := strings.Cut(string(source), "\n)\n\n"); !found || !strings.Contains(string(guide), code) {
		t.Error("docs/go.md differs from relay.go")
	}
}

// site is a node with the relay's streams and user.
type site struct {
	t        *testing.T
	ctx      context.Context
	node     *millracetest.Node
	settings *config.Config // a restart applies them
	broker   *client.Client
	ordered  int
	started  int // workers
}

func newSite(t *testing.T) *site {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	s := &site{t: t, ctx: ctx}
	s.node = millracetest.Start(t, func(c *config.Config) { s.settings = c })
	var err error
	s.broker, err = client.Open(ctx, client.Config{Addr: s.node.Addr}, client.Options{Reference: "shop"})
	s.must(err)
	t.Cleanup(func() { s.broker.Close() })
	s.must(declare(ctx, s.broker))
	s.request("POST", "/users", `{"name": "relay", "password": "relay-secret"}`)
	s.allowWrites(".*")
	return s
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) await(what string, is func() bool) {
	s.t.Helper()
	for tick := time.Tick(50 * time.Millisecond); !is(); <-tick {
		if s.ctx.Err() != nil {
			s.t.Fatal("it is still not true that", what)
		}
	}
}

func (s *site) request(method, path, body string) (answer []byte) {
	s.t.Helper()
	request, err := http.NewRequest(method, s.node.HTTPURL+"/api/v1"+path, strings.NewReader(body))
	s.must(err)
	request.SetBasicAuth("guest", "guest")
	request.Header.Set("Content-Type", "application/json")
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	s.must(err)
	defer response.Body.Close()
	answer, err = io.ReadAll(response.Body)
	if err != nil || response.StatusCode >= 300 {
		s.t.Fatalf("%s %s: %s, %v", method, path, answer, err)
	}
	return answer
}

func (s *site) allowWrites(pattern string) {
	s.request("PUT", "/permissions/%2F/relay", fmt.Sprintf(`{"configure": ".*", "read": ".*", "write": %q}`, pattern))
}

const customers = 100

// order publishes the next n numbers.
func (s *site) order(n int) {
	for range n {
		m := client.Message{Body: []byte(strconv.Itoa(s.ordered)), RoutingKey: strconv.Itoa(s.ordered % customers)}
		_, err := s.broker.Send(s.ctx, "orders", m)
		s.must(err)
		s.ordered++
	}
	s.must(s.broker.Flush(s.ctx))
}

func (s *site) awaitInvoices() { s.awaitPartitions(partitions) }

// awaitPartitions waits until the group has no lag in n partitions.
func (s *site) awaitPartitions(n int) {
	conn, err := client.Dial(s.ctx, client.Config{Addr: s.node.Addr})
	s.must(err)
	defer conn.Close()
	s.await("the orders are done", func() bool {
		done := 0
		for i := range partitions {
			partition := fmt.Sprint("orders-", i)
			end, err := conn.ResolveOffset(s.ctx, partition, client.Next())
			s.must(err)
			if next, _, _ := conn.QueryPosition(s.ctx, "invoicing", partition); next == end {
				done++
			}
		}
		return done >= n
	})
}

// checkInvoices expects each customer's invoices once, and in order. It marks the stream's end with a message of its own.
func (s *site) checkInvoices(want int) {
	s.must(s.broker.Publish(s.ctx, "invoices", client.Message{ID: "end"}))
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	var seen [customers]int
	got := 0
	s.must(s.broker.Consume(ctx, "invoices", "", func(_ context.Context, m client.Message) error {
		if m.ID == "end" {
			cancel()
			return nil
		}
		var n int
		if _, err := fmt.Sscanf(string(m.Body), "invoice for %d", &n); err != nil || n/customers != seen[n%customers] {
			return fmt.Errorf("%q follows %d invoices of its customer", m.Body, seen[n%customers])
		}
		seen[n%customers]++
		got++
		return nil
	}))
	if got != want {
		s.t.Errorf("%d invoices for %d orders", got, want)
	}
}

type worker struct {
	*exec.Cmd
	logFile string
}

// startWorker returns when the worker has its share of the partitions.
func (s *site) startWorker(env ...string) worker {
	w := worker{Cmd: exec.CommandContext(s.ctx, os.Args[0]), logFile: filepath.Join(s.t.TempDir(), "log")}
	file, err := os.Create(w.logFile)
	s.must(err)
	defer file.Close()
	w.Env = append(env, "RELAY_URL=rabbitmq-stream://relay:relay-secret@"+s.node.Addr)
	w.Stderr = file
	s.must(w.Start())
	s.t.Cleanup(func() {
		_ = w.Process.Kill() // it may have ended already
		_ = w.Wait()
		if s.t.Failed() {
			s.t.Logf("the log of process %d:\n%s", w.Process.Pid, w.log())
		}
	})
	members := min(s.started+1, 2) // the test runs at most two at a time
	s.started++
	s.await("the worker has joined", func() bool {
		var groups []struct{ Members []struct{ Role string } }
		s.must(json.Unmarshal(s.request("GET", "/groups", ""), &groups))
		settled := 0
		for _, g := range groups {
			for _, m := range g.Members {
				if len(g.Members) == members && m.Role == "active" {
					settled++
				}
			}
		}
		return settled == partitions
	})
	return w
}

func (w worker) log() string {
	text, _ := os.ReadFile(w.logFile)
	return string(text)
}

func (w worker) logged(text string) int { return strings.Count(w.log(), text) }

// stop ends a worker gracefully, and expects the exit code 0.
func (s *site) stop(w worker) {
	s.t.Helper()
	s.must(w.Process.Signal(syscall.SIGTERM))
	s.must(w.Wait())
}
