//go:build unix

package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/millracetest"
)

// TestMain lets the test's binary act as the service, so that tests can kill and pause real processes.
func TestMain(m *testing.M) {
	if os.Getenv("RUN_AS_SERVICE") == "" {
		os.Exit(m.Run())
	}
	slog.SetLogLoggerLevel(slog.LevelDebug)
	main()
}

// shop has the streams and the database of one test.
type shop struct {
	t         *testing.T
	ctx       context.Context
	url, file string
	broker    *client.Client
	db        *sql.DB
}

func newShop(t *testing.T, url string) *shop {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	s := &shop{t: t, ctx: ctx, url: url, file: filepath.Join(t.TempDir(), "orders.db")}
	var err error
	s.broker, err = connect(ctx, url, client.Options{})
	s.must(err)
	t.Cleanup(func() { s.broker.Close() })
	s.db, err = sql.Open("sqlite", s.file+"?_txlock=exclusive&_pragma=busy_timeout(60000)")
	s.must(err)
	t.Cleanup(func() { s.db.Close() })
	return s
}

func (s *shop) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *shop) await(what string, is func() bool) {
	s.t.Helper()
	for tick := time.Tick(20 * time.Millisecond); !is(); <-tick {
		if s.ctx.Err() != nil {
			s.t.Fatal("it is still not true that", what)
		}
	}
}

func (s *shop) exec(statement string) {
	s.t.Helper()
	_, err := s.db.Exec(statement)
	s.must(err)
}

func (s *shop) number(query string) (n int) {
	s.t.Helper()
	s.must(s.db.QueryRow(query).Scan(&n))
	return n
}

func (s *shop) awaitOrders(n int) {
	s.t.Helper()
	s.await(fmt.Sprint(n, " orders are saved"), func() bool { return s.number(`SELECT count(*) FROM orders`) >= n })
	if distinct := s.number(`SELECT count(DISTINCT id) FROM orders`); distinct != n {
		s.t.Fatalf("only %d of %d rows are distinct", distinct, n)
	}
}

func (s *shop) lockDatabase() (unlock func()) {
	tx, err := s.db.BeginTx(s.ctx, nil)
	s.must(err)
	return func() { s.must(tx.Rollback()) }
}

// lag returns the group's lag as the broker reports it, or -1 if a partition has none.
func (s *shop) lag(node *millracetest.Node) (sum int) {
	for i := range partitions {
		request, err := http.NewRequest("GET", fmt.Sprintf("%s/api/v1/streams/%%2F/%s-%d/tracking/%s", node.HTTPURL, stream, i, group), nil)
		s.must(err)
		request.SetBasicAuth("guest", "guest")
		response, err := http.DefaultClient.Do(request)
		s.must(err)
		var answer struct {
			Lag *int `json:"lag_messages"`
		}
		err = json.NewDecoder(response.Body).Decode(&answer)
		response.Body.Close()
		if s.must(err); answer.Lag == nil {
			return -1
		}
		sum += *answer.Lag
	}
	return sum
}

// process is a running worker or importer.
type process struct {
	shop    *shop
	cmd     *exec.Cmd
	input   io.WriteCloser
	logFile string
}

func (s *shop) start(flags ...string) *process {
	p := &process{shop: s, logFile: filepath.Join(s.t.TempDir(), "log")}
	log, err := os.Create(p.logFile)
	s.must(err)
	defer log.Close()
	p.cmd = exec.CommandContext(s.ctx, os.Args[0], append(flags, "-url", s.url, "-db", s.file)...)
	p.cmd.Env = append(os.Environ(), "RUN_AS_SERVICE=1")
	p.cmd.Stderr = log
	p.input, err = p.cmd.StdinPipe()
	s.must(err)
	s.must(p.cmd.Start())
	s.t.Cleanup(func() {
		if p.kill(); s.t.Failed() {
			s.t.Logf("the log of process %d:\n%s", p.cmd.Process.Pid, p.log())
		}
	})
	return p
}

// startWorker returns when the worker has a partition.
func (s *shop) startWorker() *process {
	s.t.Helper()
	p := s.start()
	s.await("the worker has a partition", func() bool { return p.logged("assigned=true") > 0 })
	return p
}

func (p *process) log() string {
	text, err := os.ReadFile(p.logFile)
	p.shop.must(err)
	return string(text)
}

func (p *process) logged(text string) int { return strings.Count(p.log(), text) }

// awaitLog calls cause, and waits until the process logs a text once more.
func (p *process) awaitLog(text string, cause func()) {
	p.shop.t.Helper()
	before := p.logged(text)
	cause()
	p.shop.await("the log says: "+text, func() bool { return p.logged(text) > before })
}

func (p *process) write(lines string) {
	_, err := io.WriteString(p.input, lines)
	p.shop.must(err)
}

func (p *process) signal(signal syscall.Signal) { p.shop.must(p.cmd.Process.Signal(signal)) }

// pause returns when all threads have stopped. Until then one of them could still take SQLite's lock, and keep it.
func (p *process) pause() {
	p.signal(syscall.SIGSTOP)
	_, err := syscall.Wait4(p.cmd.Process.Pid, nil, syscall.WUNTRACED, nil)
	p.shop.must(err)
}

// stop ends a worker gracefully, and expects the exit code 0.
func (p *process) stop() {
	p.shop.t.Helper()
	p.signal(syscall.SIGTERM)
	p.shop.must(p.cmd.Wait())
}

func (p *process) kill() {
	_ = p.cmd.Process.Kill() // it may have ended already
	_ = p.cmd.Wait()
}
