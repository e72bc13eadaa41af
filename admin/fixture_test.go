package admin

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/admission/logins"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/membership"
	"github.com/millrace/millrace/cluster/password"
	"github.com/millrace/millrace/internal/nettest"
	"github.com/millrace/millrace/node/config"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// StartNode runs a real node in this process. start_test.go sets it.
var StartNode func(context.Context, config.Config) (parts Parts, stop func(context.Context) error, err error)

// A fixture is a real node. Tests control its network and its health report. It has the
// users root, watcher and plain. Over HTTP every user's password is "secret".
type fixture struct {
	t *testing.T
	Parts
	health Health
	hung   chan struct{} // if set, Status blocks until it is closed
	// pretended, if set, replaces the catalog that requests start with. It holds states that
	// a running cluster leaves at once, such as a stream without a leader.
	pretended *catalog.State

	down, silent []string         // nodes
	canned       map[string]Reply // answers that replace those of a node
	mu           sync.Mutex       // guards asked
	asked        []string         // the requests that other nodes have answered
	lastChange   []byte           // the body of the last one that was no GET
}

func nodeConfig(t *testing.T, c config.Config, name string) config.Config {
	c.NodeName = name
	c.DataDir = t.TempDir()
	c.HTTPHosts = []string{"example.com"}
	c.StreamAddr = "127.0.0.1:0"
	c.HTTPAddr = "127.0.0.1:0"
	c.GossipAddr = "127.0.0.1:0"
	c.ManagementAddr = ""
	// The machine's disk may be busy or nearly full.
	c.Disk = config.Dev().Disk
	c.DiskStallAfter = 0
	c.LeadersBalance = "off"
	return c
}

func newFixture(t *testing.T) *fixture { return start(t, nodeConfig(t, config.Dev(), "n1"))[0] }

// newCluster starts three nodes. The stream s is on n1 and n2, and n2 leads it.
func newCluster(t *testing.T) (n1, n2, n3 *fixture) {
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte(strings.Repeat("0123456789abcdef", 4)), 0o600); err != nil {
		t.Fatal(err)
	}
	configs, addresses := make([]config.Config, 3), make([]string, 3)
	for i := range configs {
		addresses[i] = nettest.FreeAddress(t)
		c := nodeConfig(t, config.Server(), fmt.Sprint("n", i+1))
		c.NodeAddr = addresses[i]
		c.Join = addresses
		c.BootstrapExpect = 3
		c.SecretFile = secret
		configs[i] = c
	}
	all := start(t, configs...)
	for _, h := range all {
		h.until("all nodes are up", func() bool { return h.Cluster.Up("n1") && h.Cluster.Up("n2") && h.Cluster.Up("n3") })
	}
	all[0].until("all nodes vote", func() bool {
		members := all[0].Cluster.Members().Overview(t.Context()).Members
		return !slices.ContainsFunc(members, func(m membership.Member) bool { return !m.Voter })
	})
	all[0].place("s", 7, "n2", "n1")
	for _, h := range all {
		h.must(h.Cluster.Current(t.Context()))
	}
	return all[0], all[1], all[2]
}

func start(t *testing.T, configs ...config.Config) []*fixture {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	all, stops, errs := make([]*fixture, len(configs)), make([]func(context.Context) error, len(configs)), make([]error, len(configs))
	var work sync.WaitGroup
	for i, c := range configs {
		all[i] = &fixture{t: t}
		work.Go(func() { all[i].Parts, stops[i], errs[i] = StartNode(ctx, c) })
	}
	work.Wait()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		for _, stop := range stops {
			if stop != nil {
				work.Go(func() { _ = stop(ctx) }) // the last node has no majority
			}
		}
		work.Wait()
	})
	h := all[0]
	h.must(errors.Join(errs...))
	h.addUser("root", "administrator")
	h.addUser("watcher", "monitoring")
	h.addUser("plain")
	h.must(h.do(&catalog.DeleteUser{Name: "guest"}))
	return all
}

func (h *fixture) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *fixture) until(what string, ok func() bool) {
	h.t.Helper()
	for late, tick := time.After(30*time.Second), time.Tick(5*time.Millisecond); !ok(); {
		select {
		case <-tick:
		case <-late:
			h.t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func (h *fixture) do(body catalog.Body) error {
	result, err := h.Cluster.Propose(h.t.Context(), body)
	return cmp.Or(err, result.Err())
}

func (h *fixture) pretend(body catalog.Body) error {
	next, result, _ := h.view().Do(catalog.Command{At: 1_700_000_000_000, Body: body})
	h.pretended = next
	return result.Err()
}

// pretendLeader starts a new epoch of the stream s, led by a node or by none.
func (h *fixture) pretendLeader(node protocol.NodeID) {
	s, _ := h.view().Stream("/", "s")
	h.must(h.pretend(&catalog.GrantEpochs{Streams: []catalog.Grant{{Stream: s.Incarnation, Epoch: s.Epoch + 1}}}))
	if node != "" {
		h.must(h.pretend(&catalog.AssignLeaders{Leaders: []catalog.Assign{{Stream: s.Incarnation, Epoch: s.Epoch + 1, Node: node, Run: 1, ConfigVersion: s.ConfigVersion}}}))
	}
}

func (h *fixture) view() *catalog.State { return cmp.Or(h.pretended, h.Cluster.View()) }

// reset undoes what a test has done to the network and the catalog's view.
func (h *fixture) reset() {
	h.pretended = nil
	h.down = nil
	h.silent = nil
	h.canned = nil
	h.asked = nil
}

func (h *fixture) addUser(name string, tags ...string) {
	h.must(h.do(&catalog.PutUser{Name: name, Hash: password.GuestHash, Tags: tags}))
}

func (h *fixture) hasPassword(user *catalog.User, text string) bool {
	return password.NewProver().Proves(user.Hash, []byte(text))
}

func (h *fixture) create(vhost, name string, arguments map[string]string) {
	ask[Stream](h, "POST", "/api/v1/streams", CreateStream{vhost, name, arguments})
}

// place creates a stream on the given nodes. The first one leads it.
func (h *fixture) place(name string, id chunk.Incarnation, nodes ...protocol.NodeID) {
	h.must(h.do(&catalog.CreateStreams{Streams: []catalog.NewStream{{VHost: "/", Name: name, Incarnation: id, Replicas: slices.Sorted(slices.Values(nodes)), Copies: len(nodes), Preferred: nodes[0]}}}))
	h.until("the stream is led", func() bool {
		s, _ := h.view().Incarnation(id)
		f, _ := h.Replicas.Stats(id)
		return s.Led() && f.CommittedLSN > 0
	})
	h.until("the first node can lead", func() bool { return h.Cluster.MoveLeader(h.t.Context(), id, nodes[0]) == nil })
}

// connect opens a stream connection, and returns it with the name that the node gives it.
func (h *fixture) connect(user, vhost, label string) (*client.Conn, string) {
	h.must(h.do(&catalog.SetPermission{VHost: vhost, User: user, Configure: ".*", Write: ".*", Read: ".*"}))
	conn, err := client.Dial(h.t.Context(), client.Config{Addr: h.Status().Addresses.Stream, User: user, Password: "guest", VirtualHost: vhost, Name: label})
	h.must(err)
	h.t.Cleanup(conn.Abort)
	_, err = conn.Metadata(h.t.Context(), "s") // after a round trip the node lists the connection
	h.must(err)
	return conn, slices.MaxFunc(h.Broker.Connections(), func(a, b broker.Connection) int { return a.Connected.Compare(b.Connected) }).Name
}

func (h *fixture) awaitConnections(n int) {
	h.t.Helper()
	h.until(fmt.Sprint(n, " connections are left"), func() bool { return len(h.Broker.Connections()) == n })
}

// publish declares a publisher and sends one chunk of count messages.
func (h *fixture) publish(conn *client.Conn, stream, reference string, count, size int) *client.Publisher {
	p, err := conn.DeclarePublisher(h.t.Context(), client.PublisherConfig{Stream: stream, Reference: reference})
	h.must(err)
	for range count {
		_, err := p.Publish(make([]byte, size))
		h.must(err)
	}
	h.must(p.Drain(h.t.Context()))
	return p
}

// subscribe joins the group of single active consumers "group".
func (h *fixture) subscribe(conn *client.Conn, stream string) {
	_, err := conn.Subscribe(h.t.Context(), client.ConsumerConfig{
		Stream: stream, Offset: wire.OffsetSpec{Type: wire.OffsetFirst}, Deliver: func(*client.Delivery) {},
		Properties: map[string]string{"single-active-consumer": "true", "name": "group"},
	})
	h.must(err)
}

// fill creates a stream that holds the offsets 0 to 4 in a sealed segment, and 5 to 24 in
// chunks that begin at 5, 17 and 20. The publisher "app" stays connected with sequence 12.
func (h *fixture) fill(name string) {
	h.create("/", name, map[string]string{"stream-max-segment-size-bytes": "70000"})
	conn, _ := h.connect("plain", "/", "")
	h.must(h.publish(conn, name, "gone", 5, 20_000).Close(h.t.Context()))
	h.publish(conn, name, "app", 12, 10)
	time.Sleep(6 * time.Millisecond) // the next chunk gets a later timestamp
	h.publish(conn, name, "", 3, 10)
	h.publish(conn, name, "", 5, 10)
}

// trim has retention delete the first segment of a filled stream.
func (h *fixture) trim(path string) {
	ask[Retention](h, "PUT", path+"/retention", map[string]string{"max-length-bytes": "100"})
	h.until("the first segment is deleted", func() bool { return ask[Retention](h, "POST", path+"/retention/run", nil).FirstOffset == 5 })
}

// Up and Ask put the test's faults in front of the real network.
func (h *fixture) Up(node protocol.NodeID) bool { return !slices.Contains(h.down, string(node)) }

func (h *fixture) Ask(ctx context.Context, node protocol.NodeID, r *PeerRequest) (PeerResponse, error) {
	if slices.Contains(h.silent, string(node)) {
		return PeerResponse{}, context.DeadlineExceeded
	}
	h.mu.Lock()
	h.asked = append(h.asked, string(node)+" "+r.Method+" "+r.Target+" by "+r.User)
	if r.Method != http.MethodGet {
		h.lastChange = r.Body
	}
	h.mu.Unlock()
	if reply, ok := h.canned[string(node)]; ok {
		body, err := json.Marshal(reply.Body)
		return PeerResponse{reply.Status, body}, err
	}
	return h.Network.Ask(ctx, node, r)
}

func (h *fixture) server() *Server {
	p := h.Parts
	p.Network = h
	p.Logins = logins.New(logins.Config{
		WrongMax: 10, Timeout: time.Minute,
		Stored: func(string) (string, bool) { return "secret", true },
		Proves: func(stored string, password []byte) bool { return string(password) == stored },
	})
	p.Health = func() Health {
		now := h.health
		now.Node = h.Config.NodeName
		now.Version = "1.2.3"
		return now
	}
	p.Status = func() Status {
		if h.hung != nil {
			<-h.hung
		}
		return Status{Certificates: []Certificate{{For: "clients"}}, Disk: Disk{Level: "alarm", FreeBytes: 42, TotalBytes: 1000, AlarmBelowBytes: 50}}
	}
	s := New(p)
	s.view = h.view
	return s
}

// ask makes a call as root that must succeed.
func ask[T any](h *fixture, method, path string, body any) T {
	h.t.Helper()
	res, text := call(h.t, h.server().Handler(), "root", method, path, body)
	if res.StatusCode >= 300 {
		h.t.Fatalf("%s %s: %d %s", method, path, res.StatusCode, text)
	}
	return decode[T](h.t, text)
}

// call makes a request as user, or without a login if that is empty.
func call(t *testing.T, handler http.Handler, user, method, path string, body any) (*http.Response, string) {
	t.Helper()
	var in io.Reader
	if body != nil {
		text, err := json.Marshal(body)
		if err != nil {
			t.Fatal(err)
		}
		in = bytes.NewReader(text)
	}
	req := httptest.NewRequest(method, path, in)
	if user != "" {
		name, password, _ := strings.Cut(user+":secret", ":")
		req.SetBasicAuth(name, strings.TrimSuffix(password, ":secret"))
	}
	rec := httptest.NewRecorder()
	handler.ServeHTTP(rec, req)
	return rec.Result(), rec.Body.String()
}

func decode[T any](t *testing.T, text string) T {
	t.Helper()
	var v T
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		t.Fatalf("%v in %s", err, text)
	}
	return v
}

func newRequest(t *testing.T, method, path, body string) *http.Request {
	t.Helper()
	return httptest.NewRequest(method, path, strings.NewReader(body))
}

func serve(handler http.Handler, req *http.Request) int {
	rec := httptest.NewRecorder()
	handler.ServeHTTP(rec, req)
	return rec.Code
}
