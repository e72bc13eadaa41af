package peers

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// natsServer builds the tool that go.mod names, and returns its path.
var natsServer = sync.OnceValues(func() (string, error) {
	cmd := exec.Command("go", "tool", "-n", "nats-server")
	cmd.Stderr = os.Stderr
	path, err := cmd.Output()
	return strings.TrimSpace(string(path)), err
})

// natsSyncing returns the start function of NATS JetStream with the given sync_interval. Each
// server is named after its address, so that clients can connect to a stream's leader.
func natsSyncing(interval string) func(*testing.T, *run, *subject) *broker {
	return func(t *testing.T, run *run, s *subject) *broker {
		program, err := natsServer()
		check(t, err)
		b := &broker{driver: natsDriver{}}
		var links, routes []string
		for i := range s.nodes {
			b.addrs = append(b.addrs, loopback(freePort(t)))
			links = append(links, loopback(freePort(t)))
			routes = append(routes, strconv.Quote("nats://"+links[i]))
		}
		begin := time.Now()
		for i, addr := range b.addrs {
			dir := t.TempDir()
			config := fmt.Sprintf("server_name: %q\nlisten: %q\njetstream {store_dir: %q, sync_interval: %q}\n", addr, addr, dir, interval)
			if s.nodes > 1 {
				config += fmt.Sprintf("cluster {name: bench, listen: %q, routes: [%s]}\n", links[i], strings.Join(routes, ", "))
			}
			file := filepath.Join(dir, "nats.conf")
			check(t, os.WriteFile(file, []byte(config), 0o600))
			cmd := exec.Command(program, "-c", file)
			logTo(t, cmd, fmt.Sprintf("nats%d", i+1))
			startProcess(t, cmd)
			b.pids = append(b.pids, cmd.Process.Pid)
		}
		for _, addr := range b.addrs {
			b.awaitStart(t, func() (err error) {
				run.versions["NATS"], err = probeJetStream(t.Context(), addr)
				return err
			})
		}
		b.startup = time.Since(begin)
		return b
	}
}

func probeJetStream(ctx context.Context, addr string) (version string, err error) {
	conn, err := nats.Connect(addr, nats.NoReconnect())
	if err != nil {
		return "", err
	}
	defer conn.Close()
	js, err := jetstream.New(conn)
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, 200*time.Millisecond) // a cluster without a leader does not answer
	defer cancel()
	_, err = js.AccountInfo(ctx)
	return conn.ConnectedServerVersion(), err
}
