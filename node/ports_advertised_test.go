package node

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/internal/nettest"
	"github.com/millrace/millrace/node/config"
)

// logged is a log that a test waits for.
type logged struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *logged) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(line)
}

func (l *logged) holds(words ...string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for line := range strings.Lines(l.text.String()) {
		found := true
		for _, word := range words {
			found = found && strings.Contains(line, word)
		}
		if found {
			return true
		}
	}
	return false
}

// A node says in one line whether the address that clients are told answers.
func TestAdvertised_saidAtStart(t *testing.T) {
	closed := nettest.FreePort(t)
	for _, row := range []struct {
		name string
		host string
		port int
		says []string
	}{
		{"its own", "127.0.0.1", 0, []string{"[INFO]", "advertised=127.0.0.1:", "address answers"}},
		{"nobody listens there", "127.0.0.1", closed, []string{"[WARN]", fmt.Sprint("advertised=127.0.0.1:", closed), "advertised.host", "refused"}},
		{"no address", "256.0.0.1", 0, []string{"[WARN]", "advertised=256.0.0.1:", "resolve 256.0.0.1"}},
	} {
		t.Run(row.name, func(t *testing.T) {
			c := config.Server()
			c.NodeName = "n1"
			c.DataDir = filepath.Join(t.TempDir(), "n1")
			c.StreamAddr = "127.0.0.1:0"
			c.HTTPAddr = "127.0.0.1:0"
			c.NodeAddr = "127.0.0.1:0"
			c.AdvertisedHost = row.host
			c.AdvertisedPort = row.port
			log := &logged{}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			n, err := Start(ctx, c, "test", hclog.New(&hclog.LoggerOptions{Level: hclog.Info, Output: log}))
			if err != nil {
				t.Fatal(err)
			}
			defer n.Stop(ctx)
			until(t, "the log says it", func() bool { return log.holds(row.says...) })
		})
	}
}

func TestAdvertised_aBalancerIsNoAddressForOtherNodes(t *testing.T) {
	for host, warns := range map[string]bool{"192.0.2.1": true, "127.0.1.1": false} {
		log := &logged{}
		checkOwnHost(t.Context(), net.DefaultResolver, host, hclog.New(&hclog.LoggerOptions{Output: log}))
		if log.holds("[WARN]", "set node.advertised") != warns {
			t.Errorf("%s should give a warning: %v", host, warns)
		}
	}
}
