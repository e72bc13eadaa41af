package harness

import (
	"encoding/binary"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

// fakeOddities are the settings of a FakeRabbit that only some tests need. Its lock guards them.
type fakeOddities struct {
	sections  map[string]any            // of the definitions
	arguments map[string]map[string]any // by stream
	inForce   map[string]map[string]any // what the policies give a stream
	damage    map[string]fakeDamage
	frozen    bool
	// balancer is what all nodes advertise, and peers are those nodes.
	balancer *net.TCPAddr
	peers    []*FakeRabbit
	ownHost  string // what a connection is told, if that differs from what streams list
	broken   int    // connections that damage has ended
	shared   int    // of those, the ones that had a subscription to another stream
}

type fakeDamage struct {
	at   chunk.Offset
	huge bool
}

func (r *FakeRabbit) set(change func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change()
}

// SetSections adds top-level sections to the definitions, in place of the earlier ones.
func (r *FakeRabbit) SetSections(object string) {
	r.set(func() {
		r.sections = nil
		if err := json.Unmarshal([]byte(object), &r.sections); err != nil {
			panic(err)
		}
	})
}

// SetArguments gives streams their own arguments.
func (r *FakeRabbit) SetArguments(byStream map[string]map[string]any) {
	r.set(func() { r.arguments = byStream })
}

// SetInForce says what the policies give streams. The API tells nothing about the others.
func (r *FakeRabbit) SetInForce(byStream map[string]map[string]any) {
	r.set(func() { r.inForce = byStream })
}

// Damage ends each connection that reaches an offset of a stream. With huge it announces a frame of 300 MiB.
func (r *FakeRabbit) Damage(stream string, at chunk.Offset, huge bool) {
	r.set(func() {
		if r.damage == nil {
			r.damage = map[string]fakeDamage{}
		}
		r.damage[stream] = fakeDamage{at, huge}
	})
}

// Broken counts the connections that damage has ended, and those of them that other streams were using.
func (r *FakeRabbit) Broken() (all, shared int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.broken, r.shared
}

// Freeze makes the stream port accept connections, and send nothing.
func (r *FakeRabbit) Freeze() { r.set(func() { r.frozen = true }) }

// Misname tells connections another host than the one that streams list.
func (r *FakeRabbit) Misname(host string) {
	r.set(func() {
		r.ownHost = host
		r.peers = []*FakeRabbit{r}
	})
}

// BehindOneAddress makes the nodes advertise a balancer that leads to each in turn. It returns the flags of
// `millrace mirror create`, with the first node's management API.
func BehindOneAddress(t testing.TB, nodes ...*FakeRabbit) []string {
	var addrs []string
	for _, r := range nodes {
		addrs = append(addrs, r.addr.String())
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	Balance(t, l, addrs...)
	for _, r := range nodes {
		r.set(func() {
			r.balancer = l.Addr().(*net.TCPAddr)
			r.peers = nodes
		})
	}
	return []string{"--from", "rabbitmq-stream://mover@" + l.Addr().String(), "--from-http", nodes[0].Flags[3]}
}

// Balance passes the connections of a listener to each address in turn, until the test ends.
func Balance(t testing.TB, l net.Listener, addrs ...string) {
	t.Cleanup(func() { l.Close() })
	var turn atomic.Int64
	pass := func(to, from net.Conn) {
		_, _ = io.Copy(to, from) // either side may hang up
		to.Close()
	}
	go func() {
		for front, err := l.Accept(); err == nil; front, err = l.Accept() {
			back, err := net.Dial("tcp", addrs[int(turn.Add(1)-1)%len(addrs)])
			if err != nil {
				front.Close()
				continue
			}
			go pass(front, back)
			go pass(back, front)
		}
	}()
}

func (r *FakeRabbit) advertised(node *net.TCPAddr) (port int) {
	if r.balancer != nil {
		return r.balancer.Port
	}
	return node.Port
}

func (r *FakeRabbit) argumentsOf(stream string, usual any) any {
	if own, ok := r.arguments[stream]; ok {
		return own
	}
	return usual
}

// describeNodes answers the lists of queues, and of the connections in a virtual host.
func (r *FakeRabbit) describeNodes(w http.ResponseWriter, req *http.Request) (answered bool) {
	list := []any{}
	switch path := req.URL.Path; {
	case strings.TrimRight(path, "/") == "/api/queues":
		for name, definition := range r.inForce {
			list = append(list, map[string]any{"vhost": "/", "name": name, "effective_policy_definition": definition})
		}
	case path != "/api/vhosts///connections":
		return false
	default:
		for _, node := range r.peers {
			if node != r { // only the first node's API is asked, so no two wait for each other
				node.mu.Lock()
				defer node.mu.Unlock()
			}
			for s := range node.sessions {
				list = append(list, map[string]any{"node": "rabbit@" + node.addr.String(), "client_properties": map[string]string{"connection_name": s.name}})
			}
		}
	}
	_ = json.NewEncoder(w).Encode(list) // the node may be gone
	return true
}

// breaks ends a session that has reached damage.
func (r *FakeRabbit) breaks(s *fakeSession, stream string, offset chunk.Offset) bool {
	d, ok := r.damage[stream]
	if !ok || d.at != offset || !r.sessions[s] {
		return false
	}
	r.broken++
	for _, sub := range s.subscriptions {
		if sub.stream != stream {
			r.shared++
			break
		}
	}
	if d.huge {
		_, _ = s.raw.Write(binary.BigEndian.AppendUint32(nil, 300<<20)) // the session ends anyway
	}
	_ = s.raw.CloseWrite()
	r.sessions[s] = false
	return true
}
