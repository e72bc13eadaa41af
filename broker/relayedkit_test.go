package broker_test

import (
	"bytes"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/amqp091"
)

// mesh is several brokers with one catalog, and links between all of them. It needs virtual time.
// n1 leads the stream "s". The test appends the same chunks to each replica.
type mesh struct {
	t       *testing.T
	catalog *fakeNode
	nodes   map[string]*meshNode
	sizes   []int // of the message at each offset

	mu      sync.Mutex // guards the fields below, and those of the nodes' faults
	waiting map[*meshRequest]struct{}
	cuts    map[[2]string]bool
	latency func(bytes int) time.Duration // of an answer; nil means hop
}

type meshNode struct {
	*server
	mesh  *mesh
	name  string
	disk  *fakeNode     // has its replica
	files *vfstest.Mem  // of disk; nil for n1
	cold  *vfstest.Cold // lies above files

	silent  bool // it answers no request
	garbles bool // its chunks arrive damaged
	sent    int  // bytes of chunks
}

type meshRequest struct {
	from, to string
	done     func(route.Status, []byte, error)
}

// hop is how long an answer takes.
const hop = time.Millisecond

// newMesh starts nodes that are written as "name/rack". The first three have a replica.
func newMesh(t *testing.T, change func(*broker.Config), nodes ...string) *mesh {
	first := newFakeNode(t, vfstest.NewMem(), "data")
	m := meshOver(t, first, first, change, nodes...)
	if err := first.CreateStream(t.Context(), broker.CreateStream{VHost: "/", Name: "s"}); err != nil {
		t.Fatal(err)
	}
	m.addReplica("n2")
	m.addReplica("n3")
	return m
}

// meshOver starts nodes without streams. leader has the replicas of n1.
func meshOver(t *testing.T, first *fakeNode, leader route.Replicas, change func(*broker.Config), nodes ...string) *mesh {
	m := &mesh{t: t, catalog: first, nodes: map[string]*meshNode{}, waiting: map[*meshRequest]struct{}{}, cuts: map[[2]string]bool{}}
	for _, text := range nodes {
		name, rack, _ := strings.Cut(text, "/")
		put := &catalog.PutNode{Disk: "d", Rack: rack, Version: catalog.ReleaseOf(catalog.Version)}
		setID(&put.ID, name)
		first.do(t, put)
		n, replicas := &meshNode{mesh: m, name: name, disk: first}, leader
		if name != nodeName {
			n.files = vfstest.NewMem()
			n.cold = vfstest.NewCold(n.files)
			n.disk = newFakeNode(t, n.cold, "data")
			replicas = n.disk
		}
		m.nodes[name] = n
		n.server = startPeer(t, meshView{first, n}, replicas, n, func(c *broker.Config) {
			c.NodeName = name
			if change != nil {
				change(c)
			}
		})
		n.fakeNode = first
	}
	return m
}

// meshView is the catalog as one node sees it.
type meshView struct {
	*fakeNode
	from *meshNode
}

func (v meshView) Up(node string) bool {
	m := v.from.mesh
	m.mu.Lock()
	defer m.mu.Unlock()
	return !m.cuts[[2]string{v.from.name, node}]
}

func (m *mesh) stream() *catalog.Stream {
	s, _ := m.catalog.View().Stream("/", "s")
	return s
}

// addReplica gives a node a voter with all chunks so far.
func (m *mesh) addReplica(node string) {
	s, disk := m.stream(), m.nodes[node].disk
	err := disk.store.Create(s.Name, s.Incarnation)
	log, _, errOpen := disk.store.Open(s.Incarnation, segstore.Config{})
	if err := errors.Join(err, errOpen); err != nil {
		m.t.Fatal(err)
	}
	replica := newFakeReplica(log, s.Incarnation, s.Arguments.FilterSize())
	m.fillReplica(replica, 0)
	disk.mu.Lock()
	disk.replicas[s.Incarnation] = replica
	disk.mu.Unlock()
	added := catalog.Added{Stream: s.Incarnation}
	setID(&added.Node, node)
	m.catalog.do(m.t, &catalog.AddReplicas{Replicas: []catalog.Added{added}})
	m.catalog.promote(m.t, "s", node)
}

// removeReplica takes a follower out of the catalog, and deletes its log.
func (m *mesh) removeReplica(node string) {
	m.catalog.takeAway(m.t, "s", node)
	s, disk := m.stream(), m.nodes[node].disk
	disk.mu.Lock()
	delete(disk.replicas, s.Incarnation)
	disk.mu.Unlock()
	if err := disk.store.Remove(s.Incarnation); err != nil {
		m.t.Fatal(err)
	}
}

func (m *mesh) replica(node string) *fakeReplica {
	s, disk := m.stream(), m.nodes[node].disk
	disk.mu.Lock()
	defer disk.mu.Unlock()
	return disk.replicas[s.Incarnation]
}

// damage changes the stored bytes of the message at an offset on a follower.
func (m *mesh) damage(node string, offset int) {
	n, s := m.nodes[node], m.stream()
	folder := n.disk.store.Folder(s.Name, s.Incarnation)
	files, err := n.files.List(folder)
	for _, file := range files {
		err = errors.Join(err, n.files.Edit(path.Join(folder, file.Name), func(b []byte) []byte {
			return bytes.Replace(b, messageAt(offset, 8), []byte("damaged,"), 1)
		}))
	}
	if err != nil {
		m.t.Fatal(err)
	}
}

func messageAt(offset, size int) []byte {
	return bytes.Repeat(fmt.Appendf(nil, "%07d,", offset), size/8)
}

// append commits chunks of one message. Those with an even offset have the filter value "even", the others "odd".
func (m *mesh) append(chunks, size int, except ...string) {
	from := len(m.sizes)
	m.sizes = append(m.sizes, slices.Repeat([]int{size}, chunks)...)
	for node := range m.nodes {
		if replica := m.replica(node); replica != nil && !slices.Contains(except, node) {
			m.fillReplica(replica, from)
		}
	}
}

func (m *mesh) fillReplica(r *fakeReplica, from int) {
	m.storeIn(r, from)
	r.commit()
}

// storeIn gives a replica the chunks from an offset on, without committing them.
func (m *mesh) storeIn(r *fakeReplica, from int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for offset := from; offset < len(m.sizes); offset++ {
		data := chunk.AppendSimple(nil, messageAt(offset, m.sizes[offset]))
		filter := []byte([]string{"even", "odd"}[offset%2])
		r.storeLocked(&replication.Batch{IDs: []uint64{0}, Ends: []uint32{uint32(len(data))}, Data: data, Filters: [][]byte{filter}}, "")
	}
}

// Ask implements route.Peers.
func (n *meshNode) Ask(to string, method route.Method, body []byte, deadline time.Time, done func(route.Status, []byte, error)) error {
	return n.AskInto(to, method, body, nil, deadline, done)
}

// AskInto implements route.Peers.
func (n *meshNode) AskInto(to string, method route.Method, body, buffer []byte, deadline time.Time, done func(route.Status, []byte, error)) error {
	m, other, q := n.mesh, n.mesh.nodes[to], &meshRequest{n.name, to, done}
	m.mu.Lock()
	if m.cuts[[2]string{n.name, to}] {
		m.mu.Unlock()
		return errLinkCut
	}
	m.waiting[q] = struct{}{}
	silent := other.silent || n.silent
	m.mu.Unlock()
	expiry := time.AfterFunc(time.Until(deadline), func() { m.end(q, 0, nil, errors.New("no answer in time")) })
	answer := func(status route.Status, body []byte) {
		expiry.Stop()
		latency := hop
		m.locked(func() {
			if m.latency != nil {
				latency = m.latency(len(body))
			}
		})
		time.AfterFunc(latency, func() { m.end(q, status, body, nil) })
	}
	switch {
	case silent:
	case method == route.MethodRead:
		other.broker.ServeRead(n.name, body, func(status route.Status, block *segstore.Chunk) {
			got := append(buffer[:0], block.Data...)
			m.mu.Lock()
			other.sent += len(got)
			if other.garbles && len(got) > 0 {
				got[len(got)-1] ^= 1
			}
			m.mu.Unlock()
			answer(status, got)
		})
	default:
		other.broker.ServePeer(n.name, method, body, answer)
	}
	return nil
}

// end answers a request, unless that was done.
func (m *mesh) end(q *meshRequest, status route.Status, body []byte, err error) {
	m.mu.Lock()
	_, waits := m.waiting[q]
	delete(m.waiting, q)
	m.mu.Unlock()
	if waits {
		q.done(status, body, err)
	}
}

// locked runs a function that reads or sets the nodes' faults and counts.
func (m *mesh) locked(do func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	do()
}

// cut breaks the links between a node and others.
func (m *mesh) cut(node string, others ...string) {
	for _, other := range others {
		var lost []*meshRequest
		m.locked(func() {
			m.cuts[[2]string{node, other}] = true
			m.cuts[[2]string{other, node}] = true
			for q := range m.waiting {
				if m.cuts[[2]string{q.from, q.to}] {
					lost = append(lost, q)
				}
			}
		})
		for _, q := range lost {
			m.end(q, 0, nil, errLinkCut)
		}
		m.nodes[node].broker.PeerGone(other)
		m.nodes[other].broker.PeerGone(node)
	}
}

func (m *mesh) heal() { m.locked(func() { clear(m.cuts) }) }

// behind tells all nodes which followers are behind.
func (m *mesh) behind(nodes ...string) {
	o := broker.Obstacles{Behind: replication.Behind{}}
	for _, r := range m.stream().Replicas {
		if slices.Contains(nodes, string(r.Node)) {
			o.Behind[r.Node] = []chunk.Incarnation{m.stream().Incarnation}
		}
	}
	for _, n := range m.nodes {
		n.broker.SetObstacles(o)
	}
}

// wantSource wants all consumers of the node to be listed with one of some sources.
func (n *meshNode) wantSource(sources ...string) {
	n.mesh.t.Helper()
	listed := 0
	for _, c := range n.broker.Connections() {
		for _, consumer := range c.Consumers {
			listed++
			if !slices.Contains(sources, consumer.Source) {
				n.mesh.t.Fatalf("a consumer on %s reads %q, want one of %q", n.name, consumer.Source, sources)
			}
		}
	}
	if listed == 0 {
		n.mesh.t.Fatalf("%s lists no consumer", n.name)
	}
}

// pair is a consumer of each protocol. Any notice from the node fails the test.
type pair struct {
	mesh   *mesh
	stream *peer
	amqp   *amqpPeer
	next   int
}

// consume starts a pair at the first message.
func (n *meshNode) consume() *pair {
	t := n.mesh.t
	t.Helper()
	c := &pair{mesh: n.mesh, stream: n.open(t), amqp: n.openAMQP(t)}
	if code := c.stream.subscribe(0, "s", first, 2); code != wire.CodeOK {
		t.Fatalf("subscribe on %s: %s", n.name, code)
	}
	c.amqp.consume("s", "c", 2, "x-stream-offset", "first")
	return c
}

// wantUpTo wants every message before an offset, once and in order.
func (c *pair) wantUpTo(end int) {
	t := c.mesh.t
	t.Helper()
	for ; c.next < end; c.next++ {
		c.stream.SetDeadline(peerDeadline())
		if d := c.stream.wantDeliver(); d.first != uint64(c.next) || d.messages[0] != string(messageAt(c.next, c.mesh.sizes[c.next])) {
			t.Fatalf("got %.16q at offset %d, want offset %d", d.messages[0], d.first, c.next)
		}
		c.stream.send(&wire.Credit{Credit: 1})
		got := c.amqp.delivery()
		if got.offset != int64(c.next) {
			t.Fatalf("got offset %d over AMQP, want %d", got.offset, c.next)
		}
		c.amqp.send(1, &amqp091.BasicAck{DeliveryTag: got.tag})
	}
}

// wantAll wants the rest of the stream, and then nothing.
func (c *pair) wantAll() {
	c.mesh.t.Helper()
	c.wantUpTo(len(c.mesh.sizes))
	c.stream.wantSilence()
	c.amqp.wantSilence()
}
