package node

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/gossip"
	"github.com/millrace/millrace/cluster/gossip/gossiptest"
	"github.com/millrace/millrace/internal/nettest"
	"github.com/millrace/millrace/node/config"
)

// memorySockets is a network in memory without faults.
type memorySockets struct{ *nettest.Network }

func (s memorySockets) Listen(_, addr string) (net.Listener, error) { return s.Network.Listen(addr) }
func (s memorySockets) Gossip() gossip.Network                      { return gossiptest.Network{Ports: s.Network} }

func (s memorySockets) Reserve(_, addr string) (ReservedPort, error) {
	l, err := s.Network.Listen(addr)
	return openedPort{l}, err
}

type openedPort struct{ net.Listener }

func (p openedPort) Listen() (net.Listener, error) { return p.Listener, nil }

// startInMemory starts a cluster under synctest, and returns its nodes by name.
func startInMemory(t *testing.T, sockets memorySockets, count int) map[string]*Node {
	time.Sleep(time.Until(time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC))) // nodes distrust the year 2000
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte(strings.Repeat("0123456789abcdef", 4)), 0o600); err != nil {
		t.Fatal(err)
	}
	var mu sync.Mutex // guards nodes
	nodes := map[string]*Node{}
	var starting sync.WaitGroup
	for i := 1; i <= count; i++ {
		c := config.Dev()
		c.NodeName = fmt.Sprint("n", i)
		c.DataDir = t.TempDir()
		c.SecretFile = secret
		c.AdvertisedHost = fmt.Sprint("127.0.0.", i)
		c.StreamAddr = c.AdvertisedHost + ":5552"
		c.HTTPAddr = c.AdvertisedHost + ":7080"
		c.NodeAddr = c.AdvertisedHost + ":7081"
		c.GossipAddr = c.AdvertisedHost + ":7946"
		c.AMQPAddr = ""
		c.ManagementAddr = ""
		c.BootstrapExpect = count
		for other := 1; other <= count; other++ {
			c.Join = append(c.Join, fmt.Sprint("127.0.0.", other, ":7081"))
		}
		starting.Go(func() {
			n, err := StartOn(t.Context(), sockets, c, catalog.ReleaseOf(catalog.Version), hclog.NewNullLogger())
			if err != nil {
				t.Error(err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			nodes[c.NodeName] = n
		})
	}
	starting.Wait()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		for _, n := range nodes {
			starting.Go(func() { _ = n.Stop(ctx) }) // the last ones have no quorum
		}
		starting.Wait()
		time.Sleep(time.Minute) // for the timers of ended requests
	})
	if t.Failed() {
		t.FailNow()
	}
	return nodes
}

// In each round, every member is drained or removed in the same instant, through random nodes.
func TestDrains_thatOverlapLeaveOneNodeServing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rounds = 16
		sockets := memorySockets{new(nettest.Network)}
		nodes := startInMemory(t, sockets, 5)
		client := http.Client{Transport: &http.Transport{DialContext: sockets.DialContext, DisableKeepAlives: true}}
		call := func(via, method, path string) string {
			req, _ := http.NewRequest(method, "http://guest:guest@"+nodes[via].Addresses().HTTP+"/api/v1/cluster/members/"+path, nil)
			res, err := client.Do(req)
			if err != nil {
				return err.Error()
			}
			defer res.Body.Close()
			body, _ := io.ReadAll(res.Body)
			return res.Status + string(body)
		}
		// n1 is never removed, so its view stays current.
		members := func() (names []string, serving int) {
			time.Sleep(2 * time.Second)
			for n := range nodes["n1"].cluster.View().Nodes() {
				names = append(names, string(n.ID))
				if !n.Draining {
					serving++
				}
			}
			return names, serving
		}
		random := rand.New(rand.NewPCG(87, 2))
		removed := 0
		for round := range rounds {
			names, _ := members()
			removed = len(nodes) - len(names)
			removesLast := round >= rounds/2 && len(names) > 2
			answers := make([]string, len(names))
			var calls sync.WaitGroup
			for i, name := range names {
				via := names[random.IntN(len(names)-1)]
				calls.Go(func() {
					if removesLast && i == len(names)-1 {
						answers[i] = call(via, "DELETE", name+"?accept=")
						return
					}
					if round%4 == 1 {
						time.Sleep(20 * time.Millisecond) // a removal checks more, and would nearly always come last
					}
					answers[i] = call(via, "PUT", name+"/drain?accept=")
				})
			}
			calls.Wait()
			names, serving := members()
			if refused := strings.Count(strings.Join(answers, ""), `"last-node"`); serving == 0 || serving == 1 && refused > 1 {
				t.Fatalf("round %d leaves %d nodes serving: %.80q", round, serving, answers)
			}
			for _, name := range names {
				if round == rounds-1 {
					call("n1", "PUT", name+"/drain?accept=last-node")
				} else {
					call("n1", "DELETE", name+"/drain")
				}
			}
		}
		if _, serving := members(); serving > 0 || removed == 0 {
			t.Errorf("%d nodes serve although the last drain was accepted, and %d were removed", serving, removed)
		}
		t.Logf("FIGURE overlapping drains: %d rounds, %d of %d nodes removed", rounds, removed, len(nodes))
	})
}
