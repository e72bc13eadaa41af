package workload

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/history"
	"github.com/millrace/millrace/wire"
)

const (
	// timeout is how long a client waits for an answer before it reconnects.
	timeout = 2 * time.Second
	// stayMax bounds the time that a roaming client spends on one node.
	stayMax = 12 * time.Second
	forever = 1000 * time.Hour
)

// session is one client's work over one connection.
type session struct {
	*Workload
	id          uint32
	client      string
	stream      *history.Stream
	pace        time.Duration // the mean pause between two operations
	lastSuccess *atomic.Int64
	attempt     int    // counts the client's sessions, from a random start
	relays      bool   // see withoutReplica
	node        string // set by dial
	disconnect  func() // set by dial
}

// behaviour runs one session of a client.
type behaviour func(*session) error

// start runs one session after the other until the workload stops.
func (w *Workload) start(stream *history.Stream, name string, pace time.Duration, run behaviour) {
	name += " of " + stream.Name
	if w.succeeded[name] == nil {
		w.succeeded[name] = new(atomic.Int64)
	}
	succeeded := w.succeeded[name]
	w.running.Go(func() {
		for attempt := rand.N(1000); w.sleep(pace); attempt++ {
			s := &session{Workload: w, id: w.ids.Add(1), client: name, stream: stream, pace: pace, lastSuccess: succeeded, attempt: attempt, disconnect: func() {}}
			// Faults explain most errors, but an application would give up on this one.
			if err := run(s); client.Code(err) == wire.CodeStreamDoesNotExist {
				s.record(s.begin(history.Lookup, ""), history.Fail, err)
			}
			s.disconnect()
		}
	})
}

// pause returns false if the workload has been stopped.
func (s *session) pause() bool { return s.sleep(rand.N(2 * s.pace)) }

func (s *session) begin(kind history.Kind, reference string) history.Op {
	return history.Op{Kind: kind, Start: s.recorder.Now(), Client: s.client, Node: s.node, Session: s.id, Stream: s.stream.Name, Reference: reference}
}

func (s *session) record(op history.Op, result history.Result, err error) {
	op.End = s.recorder.Now()
	op.Result = result
	if err != nil {
		op.Error = err.Error()
	}
	s.recorder.Record(history.Event{Op: &op})
}

// end records an operation whose outcome is unknown after any error. It returns err.
func (s *session) end(op history.Op, err error) error {
	if err != nil {
		s.record(op, history.Unknown, err)
	} else {
		s.record(op, history.OK, nil)
	}
	return err
}

// progress notes that an operation has done the client's real work. Finish waits for that.
func (s *session) progress(op history.Op) { s.lastSuccess.Store(int64(op.Start)) }

// target says which node a client connects to.
type target bool

const (
	anyNode   target = false
	theLeader target = true
)

// nextNode goes through the nodes in turn, like a client with a list of addresses. A random choice
// could hit a cut-off node many times in a row, and that would count as a gap of the cluster.
func (s *session) nextNode() node {
	nodes := *s.nodes.Load()
	if replicas, known := s.replicas.Load(s.stream.Name); known && s.relays {
		others := slices.DeleteFunc(slices.Clone(nodes), func(n node) bool { return slices.Contains(replicas.([]string), n.name) })
		if len(others) > 0 {
			nodes = others
		}
	}
	return nodes[s.attempt%len(nodes)]
}

// withoutReplica keeps a client on the nodes without a replica of its stream, if there are any.
func withoutReplica(run behaviour) behaviour {
	return func(s *session) error {
		s.relays = slices.Contains(thin, s.stream)
		return run(s)
	}
}

func (s *session) dial(to target) (*client.Conn, error) {
	asked := s.nextNode()
	conn, err := s.dialNode(asked, timeout)
	if err != nil || to == anyNode {
		return conn, err
	}
	addr, err := conn.Leader(s.ctx, s.stream.Name)
	if err != nil {
		return nil, err
	}
	conn.Abort()
	nodes := *s.nodes.Load()
	leader := slices.IndexFunc(nodes, func(n node) bool { return n.stream == addr })
	if leader < 0 { // the nodes may advertise a balancer
		var stream admin.Stream
		if err := asked.get("/api/v1/streams/%2F/"+s.stream.Name, &stream); err != nil {
			return nil, err
		}
		leader = slices.IndexFunc(nodes, func(n node) bool { return n.name == stream.Leader })
	}
	if leader < 0 {
		return nil, client.ErrNoLeader
	}
	return s.dialNode(nodes[leader], timeout)
}

func (s *session) dialNode(n node, timeout time.Duration) (*client.Conn, error) {
	conn, err := client.Dial(context.Background(), client.Config{Addr: n.stream, Name: s.client, Timeout: timeout, Heartbeat: 2 * timeout})
	if err == nil {
		s.node = n.name
		s.disconnect = conn.Abort
	}
	return conn, err
}
