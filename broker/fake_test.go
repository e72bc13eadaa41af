package broker_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs"
)

const nodeName = "n1"

// fakeNode is a directory and replicas without a cluster: the catalog and the
// logs are the real ones, what is committed a test can hold back.
type fakeNode struct {
	store *segstore.Store

	mu        sync.Mutex
	state     *catalog.State
	listeners map[int]func([]catalog.Change)
	count     int
	replicas  map[chunk.Incarnation]*fakeReplica
	gone      map[string]bool // nodes that are not up

	// Changes of groups are carried out one after the other, but not while held.
	groupChanges chan func()
	groupHold    chan struct{}  // has a token while held; a mutex would stop virtual time
	commands     int            // of groups
	contact      time.Duration  // since the metadata's leader was heard
	broken       error          // what changes of groups meet
	behind       []catalog.Body // what View does not show yet
	catchingUp   func()         // called by Current
}

func newFakeNode(t testing.TB, fs vfs.FS, dir string) *fakeNode {
	store, err := segstore.NewStore(segstore.Options{FS: fs, Dir: dir, CacheBytes: 1 << 20, ReplayBytes: 1 << 30})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	n := &fakeNode{
		store:     store,
		state:     catalog.New(),
		listeners: map[int]func([]catalog.Change){},
		replicas:  map[chunk.Incarnation]*fakeReplica{},
		gone:      map[string]bool{},

		groupChanges: make(chan func(), 1024),
		groupHold:    make(chan struct{}, 1),
	}
	t.Cleanup(func() { close(n.groupChanges) })
	go func() {
		for change := range n.groupChanges {
			n.holdGroups()
			change()
			n.releaseGroups()
		}
	}()
	n.do(t, &catalog.PutNode{ID: nodeName, Disk: "d", Version: catalog.Announce("")})
	n.do(t, &catalog.CreateVHost{Name: "/"})
	n.do(t, &catalog.RaiseVersion{To: catalog.Version})
	n.addUser(t, "guest", "guest")
	n.permit(t, "guest", "/", ".*", ".*", ".*")
	return n
}

func (n *fakeNode) holdGroups()    { n.groupHold <- struct{}{} }
func (n *fakeNode) releaseGroups() { <-n.groupHold }

func vhost(name string) catalog.Body { return &catalog.CreateVHost{Name: name} }

func clearPermission(vhost, user string) catalog.Body {
	return &catalog.ClearPermission{VHost: vhost, User: user}
}

func deleteUser(name string) catalog.Body { return &catalog.DeleteUser{Name: name} }

func (n *fakeNode) addUser(t testing.TB, user, password string) {
	n.do(t, &catalog.PutUser{Name: user, Hash: "hash of " + password})
}

func (n *fakeNode) permit(t testing.TB, user, vhost, configure, write, read string) {
	n.do(t, &catalog.SetPermission{VHost: vhost, User: user, Configure: configure, Write: write, Read: read})
}

func (n *fakeNode) do(t testing.TB, body catalog.Body) {
	t.Helper()
	if err := n.apply(body); err != nil {
		t.Fatal(err)
	}
}

func (n *fakeNode) apply(body catalog.Body) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.applyLocked(body)
}

func (n *fakeNode) Change(_ context.Context, body catalog.Body) error { return n.apply(body) }

func (n *fakeNode) applyLocked(body catalog.Body) error { return n.carryOutLocked(body).Err() }

func (n *fakeNode) carryOutLocked(body catalog.Body) catalog.Result {
	next, result, changes := n.state.Do(catalog.Command{At: 1, Body: body})
	n.state = next
	for _, told := range n.listeners {
		told(changes)
	}
	return result
}

func (n *fakeNode) ChangeGroups(changes []catalog.GroupChange, answered func(int, error)) {
	n.groupChanges <- func() {
		n.mu.Lock()
		broken := n.broken
		var result catalog.Result
		if broken == nil {
			n.commands++
			result = n.carryOutLocked(&catalog.ChangeGroups{Changes: changes})
		}
		n.mu.Unlock()
		for i := range changes {
			if broken != nil {
				answered(i, broken)
				continue
			}
			answered(i, result.Outcomes[i].Err())
		}
	}
}

// StreamsWithOffset covers no stream, so a search asks each one.
func (*fakeNode) StreamsWithOffset(string) ([]chunk.Incarnation, protocol.Leaderships) { return nil, 0 }

func (n *fakeNode) CatchUp(ctx context.Context) error { return n.Current(ctx) }

// Current is behind until a test lets it be.
func (n *fakeNode) Current(context.Context) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if called := n.catchingUp; called != nil {
		n.mu.Unlock()
		called()
		n.mu.Lock()
	}
	if n.behind != nil {
		return errors.New("behind")
	}
	return nil
}

// lag has the node not know what was decided, until it catches up with that.
func (n *fakeNode) lag(decided ...catalog.Body) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.behind = decided
}

// catchesUp applies all pending commands at once, so View shows no state in between.
func (n *fakeNode) catchesUp(t testing.TB) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, decided := range n.behind {
		if err := n.applyLocked(decided); err != nil {
			t.Fatal(err)
		}
	}
	n.behind = nil
}

func (n *fakeNode) Contact() time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.contact
}

func (n *fakeNode) setContact(d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.contact = d
}

func (n *fakeNode) View() *catalog.State {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.state
}

func (n *fakeNode) Up(node string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return !n.gone[node]
}

func (n *fakeNode) goes(node string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.gone[node] = true
}

func (n *fakeNode) comes(node string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.gone, node)
}

func (n *fakeNode) Subscribe(told func([]catalog.Change)) (cancel func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.count++
	id := n.count
	n.listeners[id] = told
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.listeners, id)
	}
}

func (n *fakeNode) CreateStream(_ context.Context, request broker.CreateStream) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	s, err := n.catalogueLocked(request)
	if err != nil {
		return err
	}
	if err := n.store.Create(s.Name, s.Incarnation); err != nil {
		return err
	}
	log, _, err := n.store.Open(s.Incarnation, segstore.Config{})
	if err != nil {
		return err
	}
	n.replicas[s.Incarnation] = newFakeReplica(log, s.Incarnation, request.Arguments.FilterSize())
	return n.electLocked(s.Incarnation)
}

func (n *fakeNode) CreateSuperStream(_ context.Context, request broker.CreateSuperStream) error {
	body := &catalog.CreateSuperStream{VHost: request.VHost, Name: request.Name}
	for _, p := range request.Partitions {
		n.mu.Lock()
		n.count++
		created := catalog.NewStream{
			VHost: request.VHost, Name: p.Stream, Arguments: request.Arguments, Incarnation: chunk.Incarnation(n.count),
		}
		n.mu.Unlock()
		created.Replicas = append(created.Replicas, nodeName)
		body.Partitions = append(body.Partitions, catalog.NewPartition{NewStream: created, Key: p.Key})
	}
	return n.apply(body)
}

func (n *fakeNode) DeleteSuperStream(_ context.Context, vhost, name string, _ bool) error {
	return n.apply(&catalog.DeleteSuperStream{VHost: vhost, Name: name})
}

// catalogueLocked enters a new stream without a leader.
func (n *fakeNode) catalogueLocked(request broker.CreateStream) (*catalog.Stream, error) {
	n.count++
	created := catalog.NewStream{
		VHost: request.VHost, Name: request.Name, Arguments: request.Arguments, Creator: request.Creator,
		Incarnation: chunk.Incarnation(n.count),
	}
	created.Replicas = append(created.Replicas, nodeName)
	err := n.applyLocked(&catalog.CreateStreams{Streams: []catalog.NewStream{created}})
	if err != nil {
		return nil, err
	}
	s, _ := n.state.Incarnation(created.Incarnation)
	return s, nil
}

func (n *fakeNode) electLocked(stream chunk.Incarnation) error {
	s, _ := n.state.Incarnation(stream)
	return n.applyLocked(&catalog.AssignLeaders{Leaders: []catalog.Assign{{
		Stream: stream, Epoch: s.Epoch, Node: nodeName, Run: 1, ConfigVersion: s.ConfigVersion,
	}}})
}

// elect gives a stream that has none its leader.
func (n *fakeNode) elect(t testing.TB, name string) {
	t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	s, _ := n.state.Stream("/", name)
	if err := n.electLocked(s.Incarnation); err != nil {
		t.Fatal(err)
	}
}

// depose begins a new epoch, without a leader yet.
func (n *fakeNode) depose(t testing.TB, name string) {
	t.Helper()
	s, _ := n.View().Stream("/", name)
	n.do(t, &catalog.GrantEpochs{Streams: []catalog.Grant{{Stream: s.Incarnation, Epoch: s.Epoch + 1}}})
}

// addReplica has another node hold a stream, too.
func (n *fakeNode) addReplica(t testing.TB, name, node, addr string) {
	t.Helper()
	put := &catalog.PutNode{Disk: "other", Endpoints: catalog.Endpoints{Stream: addr}}
	setID(&put.ID, node)
	n.do(t, put)
	s, _ := n.View().Stream("/", name)
	n.do(t, &catalog.AddReplicas{Replicas: []catalog.Added{{Stream: s.Incarnation, Node: put.ID}}})
}

// promote makes another node's replica of a stream, which this node leads, a
// voter.
func (n *fakeNode) promote(t testing.TB, name, node string) {
	t.Helper()
	s, _ := n.View().Stream("/", name)
	c := catalog.VoterChange{Stream: s.Incarnation, Epoch: s.Epoch, Version: s.ConfigVersion, Voter: true}
	setID(&c.Node, node)
	for _, r := range s.Replicas {
		if r.Node == c.Node {
			c.Registration = r.Registration
		}
	}
	n.do(t, &catalog.ChangeVoters{Changes: []catalog.VoterChange{c}})
}

// takeAway takes a node's replica, which does not lead, from a stream.
func (n *fakeNode) takeAway(t testing.TB, name, node string) {
	t.Helper()
	s, _ := n.View().Stream("/", name)
	c := catalog.VoterChange{Stream: s.Incarnation, Epoch: s.Epoch, Version: s.ConfigVersion}
	setID(&c.Node, node)
	removed := catalog.Removed{Stream: s.Incarnation, Node: c.Node}
	for _, r := range s.Replicas {
		if r.Node == c.Node {
			c.Registration = r.Registration
			removed.Registration = r.Registration
		}
	}
	n.do(t, &catalog.ChangeVoters{Changes: []catalog.VoterChange{c}})
	n.do(t, &catalog.RemoveReplicas{Replicas: []catalog.Removed{removed}})
}

// electOther gives a stream that has no leader one on another node.
func (n *fakeNode) electOther(t testing.TB, name, node string) {
	t.Helper()
	s, _ := n.View().Stream("/", name)
	a := catalog.Assign{Stream: s.Incarnation, Epoch: s.Epoch, Run: 1, ConfigVersion: s.ConfigVersion}
	setID(&a.Node, node)
	n.do(t, &catalog.AssignLeaders{Leaders: []catalog.Assign{a}})
}

func (n *fakeNode) drain(t testing.TB, node string) {
	mark := &catalog.MarkNode{Draining: true}
	setID(&mark.ID, node)
	n.do(t, mark)
}

// setID sets a node id without naming its type, which this package may not import.
func setID[ID ~string](id *ID, text string) { *id = ID(text) }

func (n *fakeNode) DeleteStream(_ context.Context, vhost, name string, _ bool) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	s, ok := n.state.Stream(vhost, name)
	if !ok {
		return catalog.ErrStreamMissing
	}
	n.replicas[s.Incarnation].close()
	delete(n.replicas, s.Incarnation)
	if err := n.store.Remove(s.Incarnation); err != nil {
		return err
	}
	return n.applyLocked(&catalog.DeleteStreams{Streams: []catalog.OldStream{{
		VHost: vhost, Name: name, Incarnation: s.Incarnation,
	}}})
}

func (n *fakeNode) Replica(stream chunk.Incarnation) (route.Replica, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	r, ok := n.replicas[stream]
	return r, ok
}

// replica returns the log of a stream in the virtual host /.
func (n *fakeNode) replica(t testing.TB, name string) *fakeReplica {
	t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	s, ok := n.state.Stream("/", name)
	if !ok {
		t.Fatalf("no stream %q", name)
	}
	return n.replicas[s.Incarnation]
}
