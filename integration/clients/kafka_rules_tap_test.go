package clients

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/kafkaforms"
)

// A ruleCluster is three nodes that advertise proxies. Clients hide most answers from their applications, so the
// proxies record the calls about groups, and those that produce.
type ruleCluster struct {
	*harness.Cluster
	addrs   []string // of the proxies
	targets []string // the nodes' own addresses, known once they have started

	mu     sync.Mutex // guards what follows
	calls  []ruleCall
	turn   int
	routes map[string]int      // by client id: the index of the node that gets all its connections
	drops  map[string]kmsg.Key // by client id: the call whose next answer is lost
	deaf   map[string]bool     // by client id: its heartbeats seem to succeed
	open   map[net.Conn]string // the client id of each connection
}

// A ruleCall is a request that has got its answer.
type ruleCall struct {
	client, node   string
	key            kmsg.Key
	connected      time.Time
	sent, answered time.Time
	code           int16 // the first that is not 0
	answer         kmsg.Response
}

// startRuleCluster gives each node a proxy of its own, or puts one in front of all, which takes them in turn.
func startRuleCluster(t *testing.T, oneAddress bool) *ruleCluster {
	return startRuleClusterOf(t, nil, oneAddress)
}

// startRuleClusterOf starts a release, or the tested build if that is nil.
func startRuleClusterOf(t *testing.T, release *harness.Release, oneAddress bool) *ruleCluster {
	c := &ruleCluster{
		Cluster: harness.NewCluster(t, 3, harness.WithKafka, "--kafka-anonymous-user=guest"),
		routes:  map[string]int{}, drops: map[string]kmsg.Key{}, deaf: map[string]bool{}, open: map[net.Conn]string{},
	}
	started := make(chan struct{})
	for i, n := range c.Nodes {
		if i == 0 || !oneAddress {
			listener, err := net.Listen("tcp", "127.0.0.1:0")
			harness.Must(t, err)
			t.Cleanup(func() { _ = listener.Close() })
			c.addrs = append(c.addrs, listener.Addr().String())
			go func() {
				<-started
				for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
					go c.serve(conn, i)
				}
			}()
		}
		n.AddArgs("--kafka-advertised", c.addrs[len(c.addrs)-1])
		if release != nil {
			n.Use(release.Binary(t))
			n.AddArgs("--leaders-balance=off")
		}
	}
	c.Restart(c.Nodes...)
	c.targets = c.KafkaAddrs()
	close(started)
	return c
}

// candidates returns the nodes to try for a new connection to a node's proxy, or to any node if own is negative.
func (c *ruleCluster) candidates(client string, own int) []int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if node, routed := c.routes[client]; routed {
		return []int{node}
	}
	if len(c.addrs) > 1 && own >= 0 {
		return []int{own}
	}
	c.turn++
	return []int{c.turn % 3, (c.turn + 1) % 3, (c.turn + 2) % 3}
}

func (c *ruleCluster) serve(conn net.Conn, own int) {
	defer conn.Close()
	first, err := ruleFrame(conn)
	if err != nil {
		return
	}
	client := string(first[14:][:max(int16(binary.BigEndian.Uint16(first[12:])), 0)])
	if node, blank, err := c.dialNode(client, own); err == nil {
		c.relay(conn, node, first, blank)
	}
}

// dialNode also returns what all calls on the connection have in common.
func (c *ruleCluster) dialNode(client string, own int) (node net.Conn, blank ruleCall, err error) {
	for _, i := range c.candidates(client, own) {
		if node, err = net.Dial("tcp", c.targets[i]); err == nil {
			return node, ruleCall{client: client, node: c.Nodes[i].Name, connected: time.Now()}, nil
		}
	}
	return nil, ruleCall{}, err
}

// anyNode is an address that ruleCluster.dialer leads to a running node, as a load balancer would.
const anyNode = "127.0.0.1:1"

// dialer is for a franz-go client in this process. Unlike a proxy, it refuses a connection if the node does.
// franz-go would take a proxy's early close for a lack of TLS, and fail its request.
func (c *ruleCluster) dialer(client string) kgo.Opt {
	return kgo.Dialer(func(_ context.Context, network, addr string) (net.Conn, error) {
		listener, err := net.Listen(network, "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		node, blank, err := c.dialNode(client, slices.Index(c.addrs, addr))
		if err != nil {
			_ = listener.Close()
			return nil, err
		}
		go func() {
			defer node.Close()
			conn, err := listener.Accept()
			_ = listener.Close()
			if err != nil {
				return
			}
			defer conn.Close()
			if first, err := ruleFrame(conn); err == nil {
				c.relay(conn, node, first, blank)
			}
		}()
		return net.Dial(network, listener.Addr().String())
	})
}

// relay passes frames in both directions, until either side ends.
func (c *ruleCluster) relay(client, node net.Conn, request []byte, blank ruleCall) {
	defer node.Close()
	c.locked(func() { c.open[client] = blank.client })
	defer c.locked(func() { delete(c.open, client) })
	var pending sync.Map // ruleCalls by correlation id
	go func() {
		defer node.Close()
		for err := error(nil); err == nil; request, err = ruleFrame(client) {
			call := blank
			call.key = kmsg.Key(binary.BigEndian.Uint16(request[4:]))
			isAboutGroups := kmsg.OffsetCommit <= call.key && call.key <= kmsg.SyncGroup
			if isAboutGroups || call.key == kmsg.Produce {
				call.sent = time.Now()
				call.answer = call.key.Response()
				call.answer.SetVersion(int16(binary.BigEndian.Uint16(request[6:])))
				pending.Store(string(request[8:12]), call)
			}
			if _, err := node.Write(request); err != nil {
				return
			}
		}
	}()
	for answer, err := ruleFrame(node); err == nil; answer, err = ruleFrame(node) {
		if call, ok := pending.LoadAndDelete(string(answer[4:8])); ok && !c.record(call.(ruleCall), answer[8:]) {
			return
		}
		if _, err := client.Write(answer); err != nil {
			return
		}
	}
}

func ruleFrame(r io.Reader) ([]byte, error) {
	frame := make([]byte, 4)
	if _, err := io.ReadFull(r, frame); err != nil {
		return nil, err
	}
	frame = append(frame, make([]byte, binary.BigEndian.Uint32(frame))...)
	_, err := io.ReadFull(r, frame[4:])
	return frame, err
}

// record reports whether the client gets the answer, which it may change.
func (c *ruleCluster) record(call ruleCall, body []byte) bool {
	if call.answer.IsFlexible() {
		body = body[1:] // the header's tags
	}
	call.answered = time.Now()
	call.code = -1
	if call.answer.ReadFrom(body) == nil {
		kafkaforms.Unlist(call.answer)
		call.code = ruleCode(call.answer)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.calls = append(c.calls, call)
	if call.key == kmsg.Heartbeat && c.deaf[call.client] {
		clear(body[4:6]) // the code follows the throttle time
	}
	if key, drops := c.drops[call.client]; !drops || key != call.key {
		return true
	}
	delete(c.drops, call.client)
	return false
}

func ruleCode(answer kmsg.Response) int16 {
	switch a := answer.(type) {
	case *kmsg.FindCoordinatorResponse:
		return a.ErrorCode
	case *kmsg.JoinGroupResponse:
		return a.ErrorCode
	case *kmsg.SyncGroupResponse:
		return a.ErrorCode
	case *kmsg.HeartbeatResponse:
		return a.ErrorCode
	case *kmsg.LeaveGroupResponse:
		return a.ErrorCode
	case *kmsg.OffsetFetchResponse:
		return a.ErrorCode
	case *kmsg.OffsetCommitResponse:
		for _, topic := range a.Topics {
			for _, p := range topic.Partitions {
				if p.ErrorCode != 0 {
					return p.ErrorCode
				}
			}
		}
	}
	return 0
}

func (c *ruleCluster) locked(do func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	do()
}

// route closes a client's connections, and leads its new ones to a node, as a load balancer may.
func (c *ruleCluster) route(client string, to *harness.Node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.routes[client] = slices.Index(c.Nodes, to)
	for conn, owner := range c.open {
		if owner == client {
			_ = conn.Close()
		}
	}
}

// dropAnswer closes a client's connection in place of the next answer to a call.
func (c *ruleCluster) dropAnswer(client string, key kmsg.Key) {
	c.locked(func() { c.drops[client] = key })
}

func (c *ruleCluster) callsThat(match func(ruleCall) bool) (list []ruleCall) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, call := range c.calls {
		if match(call) {
			list = append(list, call)
		}
	}
	return list
}

// lastCall returns a client's newest call of a kind, or else a zero one.
func (c *ruleCluster) lastCall(client string, key kmsg.Key) ruleCall {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, call := range slices.Backward(c.calls) {
		if call.client == client && call.key == key {
			return call
		}
	}
	return ruleCall{}
}

// String leaves out the times, so that repeated calls are equal.
func (c ruleCall) String() string {
	text := fmt.Sprintf("%s at %s: %d", c.key.Name(), c.node, c.code)
	switch a := c.answer.(type) {
	case *kmsg.JoinGroupResponse:
		text += fmt.Sprintf(", generation %d, after %v", a.Generation, c.answered.Sub(c.sent).Round(100*time.Millisecond))
	case *kmsg.SyncGroupResponse:
		text += ", " + strings.Join(c.assignment(), " ")
	case *kmsg.FindCoordinatorResponse:
		text += fmt.Sprintf(", port %d", a.Port)
	}
	return text
}

// assignment returns the partitions in the answer to a SyncGroup.
func (c ruleCall) assignment() (partitions []string) {
	var assignment kmsg.ConsumerMemberAssignment
	_ = assignment.ReadFrom(c.answer.(*kmsg.SyncGroupResponse).MemberAssignment) // a refusal has none
	for _, topic := range assignment.Topics {
		for _, p := range topic.Partitions {
			partitions = append(partitions, fmt.Sprint(topic.Topic, "/", p))
		}
	}
	return partitions
}
