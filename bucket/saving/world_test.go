package saving

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/bucket/objects/objectstest"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
)

// A world runs the real Service and the real catalog in virtual time. Only raft, the logs and the
// store's faults are models. One lock guards all of it.
type world struct {
	t    *testing.T
	seed uint64
	// settings is copied for each node.
	settings Config
	latency  time.Duration   // the longest of a call without a fault
	skew     chunk.Timestamp // by which a node's clock may be wrong
	swallows bool            // while there are faults, a gateway acknowledges some uploads and drops them
	bucket   objectstest.Memory
	group    sync.WaitGroup
	noLags   atomic.Bool // no node answers that question

	mu              sync.Mutex
	random          *rand.Rand                        // only for the test's own goroutine
	faults          int                               // percent of all calls
	down            bool                              // the store
	noManifests     bool                              // their uploads fail
	noRestorePoints bool                              // the same
	elsewhere       *objectstest.Memory               // if set, the nodes reach it in place of the bucket
	withheld        map[string]error                  // by key, the answers to downloads and copies
	wrap            func(objects.Store) objects.Store // if set, for the nodes that start
	requests        map[string]int
	logged          []string
	// changed is called after a node's request has changed the bucket, and issued when it sends one.
	changed func(c *site, kind objects.Kind, key string, issued time.Time)
	issued  func(c *site, kind objects.Kind, key string)
}

const (
	testURL = "s3://bucket"
	// unitChunks are deleted together, as a segment's are.
	unitChunks = 4
)

func newWorld(t *testing.T, seed uint64) *world {
	w := &world{t: t, seed: seed, latency: 50 * time.Millisecond, random: rand.New(rand.NewPCG(seed, 0)), requests: map[string]int{}, withheld: map[string]error{}}
	w.settings = Config{URL: testURL, Interval: 4 * time.Second, KeepDeleted: time.Minute, UploadsPerSecond: 2, Buffers: 4, PartBytes: 32 << 8}
	t.Cleanup(w.group.Wait)
	return w
}

// site is one cluster.
type site struct {
	*world
	name   string
	state  *catalog.State
	leader protocol.NodeID
	nodes  []*node
	// running has the same nodes, for other goroutines than the test's.
	running map[protocol.NodeID]*node
	logs    map[chunk.Incarnation]*model
}

var nodeIDs = []protocol.NodeID{"n1", "n2", "n3"}

func (w *world) newSite() *site {
	c := &site{world: w, name: "original", state: catalog.New(), leader: "n1", logs: map[chunk.Incarnation]*model{}}
	c.must(&catalog.CreateVHost{Name: "/"})
	for _, id := range nodeIDs {
		c.must(&catalog.PutNode{ID: id, Disk: "disk", Version: catalog.ReleaseOf(catalog.Version)})
	}
	c.must(&catalog.RaiseVersion{To: catalog.Version})
	return c
}

// clone copies the data directories.
func (c *site) clone() *site {
	c.mu.Lock()
	defer c.mu.Unlock()
	d := &site{world: c.world, name: "copy", state: c.state, leader: c.leader, logs: map[chunk.Incarnation]*model{}}
	for i, m := range c.logs {
		own := *m
		own.chunks = slices.Clone(m.chunks)
		if m.table != nil {
			own.table = &table{cleaned: maps.Clone(m.cleaned), paused: map[protocol.NodeID]int{}, outruns: m.outruns}
		}
		d.logs[i] = &own
	}
	return d
}

func (c *site) view() *catalog.State {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state
}

// apply needs the lock.
func (c *site) apply(body catalog.Body) (result catalog.Result) {
	c.state, result, _ = c.state.Do(catalog.Command{At: 1, Body: body})
	return result
}

func (c *site) must(body catalog.Body) {
	c.t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.apply(body).Err(); err != nil {
		c.t.Fatalf("%T: %v", body, err)
	}
}

func (c *site) start() {
	c.nodes = make([]*node, len(nodeIDs))
	c.locked(func() { c.running = map[protocol.NodeID]*node{} })
	for i := range nodeIDs {
		c.restart(i)
	}
}

func (c *site) stop() {
	for _, n := range c.nodes {
		n.stop()
	}
	c.nodes = nil
}

// restart replaces a node's process. The streams that it led get a new epoch.
func (c *site) restart(index int) {
	if old := c.nodes[index]; old != nil {
		old.stop()
	}
	n := &node{site: c, id: nodeIDs[index], ahead: chunk.Timestamp(c.random.Int64N(3)-1) * c.skew}
	for s := range c.view().Streams() {
		if s.Leader.Node == n.id {
			c.elect(s.Incarnation, n.id)
		}
	}
	config := c.settings
	config.Store = &objects.Checked{Store: nodeStore{n}}
	if c.wrap != nil {
		config.Store = c.wrap(config.Store)
	}
	config.Metadata = n
	config.Log = func(i chunk.Incarnation) Log { return replica{n, i} }
	config.Describe = func(s *catalog.Stream) *archive.Description {
		return &archive.Description{VHost: s.VHost, Name: s.Name, Arguments: s.InForce().Map()}
	}
	config.Manifest = func(view *catalog.State) (*archive.Manifest, error) {
		m := &archive.Manifest{Version: archive.Version1, Definitions: json.RawMessage("{}")}
		for s := range view.Streams() {
			if s.Saved() {
				m.Streams = append(m.Streams, archive.Entry{VHost: s.VHost, Name: s.Name, Incarnation: s.Incarnation})
			}
		}
		return m, nil
	}
	config.Lags = n.lags
	config.Now = n.now
	config.Logger = n
	n.service = New(config)
	var ctx context.Context
	ctx, n.stop = context.WithCancel(c.t.Context())
	n.history = NewHistory(ctx, &config, n.service, n.known)
	c.nodes[index] = n
	c.locked(func() { c.running[n.id] = n })
	c.group.Go(func() { n.service.Run(ctx) })
}

func (c *site) create(name string, i chunk.Incarnation, leader protocol.NodeID) *model {
	m := &model{}
	c.mu.Lock()
	c.logs[i] = m
	c.mu.Unlock()
	c.must(&catalog.CreateStreams{Streams: []catalog.NewStream{{VHost: "/", Name: name, Incarnation: i, Replicas: nodeIDs}}})
	c.elect(i, leader)
	return m
}

func (c *site) elect(i chunk.Incarnation, leader protocol.NodeID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.electLocked(i, leader)
}

func (c *site) electLocked(i chunk.Incarnation, leader protocol.NodeID) {
	s, _ := c.state.Incarnation(i)
	if s.Led() {
		c.apply(&catalog.GrantEpochs{Streams: []catalog.Grant{{Stream: i, Epoch: s.Epoch + 1}}})
		s, _ = c.state.Incarnation(i)
	}
	assign := catalog.Assign{Stream: i, Epoch: s.Epoch, Node: leader, Run: 1, ConfigVersion: s.ConfigVersion}
	if err := c.apply(&catalog.AssignLeaders{Leaders: []catalog.Assign{assign}}).Err(); err != nil {
		c.t.Errorf("elect: %v", err)
	}
}

// pass lets time pass. Each second it holds elections and applies retention.
func (c *site) pass(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second) {
		c.settle()
	}
}

func (c *site) settle() {
	saved := c.savedAtLeaders()
	c.mu.Lock()
	defer c.mu.Unlock()
	for s := range c.state.Streams() {
		if !s.Led() {
			c.electLocked(s.Incarnation, cmp.Or(s.Preferred, "n1"))
		} else if s.Saved() {
			c.logs[s.Incarnation].retain(s.Stored.First, saved[s.Incarnation])
		}
	}
}

// resume does what `millrace bucket resume` does.
func (c *site) resume(r Resume) (changes []Change, err error) {
	ctx, leader := c.t.Context(), c.nodes[slices.Index(nodeIDs, c.leader)].service
	if err := leader.BeginResume(ctx, &r); err != nil {
		return nil, err
	}
	return leader.Resume(ctx, &r, func(step *Resume) (changes []Change, _ error) {
		for _, n := range c.nodes {
			own, err := n.service.ResumeStreams(ctx, step)
			if err != nil {
				return nil, err
			}
			changes = append(changes, own...)
		}
		return changes, nil
	})
}

// verify does what `millrace bucket verify --read` does.
func (c *site) verify() (v Verification, pages int, err error) {
	ctx, s := c.t.Context(), c.nodes[0].service
	for err = s.VerifyKeys(ctx, 0, &v); err == nil && (pages == 0 || v.After != ""); pages++ {
		after := v.After
		v.After = ""
		err = s.VerifyBytes(ctx, 0, after, &v)
	}
	return v, pages, err
}

// place returns the store that the nodes reach. It needs the lock.
func (w *world) place() *objectstest.Memory { return cmp.Or(w.elsewhere, &w.bucket) }

func (c *site) folder() objects.Store { return objects.Within(&c.bucket, c.view().Bucket().Cluster) }

// folderLocked is folder for a caller that has the lock.
func (c *site) folderLocked() objects.Store {
	return objects.Within(&c.bucket, c.state.Bucket().Cluster)
}

// model is the committed log of a stream. It remembers the chunks that retention has deleted.
type model struct {
	chunks    []Chunk
	start     int            // the index of the first local chunk
	damaged   []chunk.Offset // their chunks can't be read
	recovered chunk.Epoch    // as catalog.Stream.Recovered
	// keep and local are the stream's limit and its local limit, in chunks. 0 is none.
	keep, local int
	offset      chunk.Offset // of the one consumer
	changes     uint64
	bytes       uint64
	*table      // nil unless the stream is cleaned
}

func (m *model) offsetAt(index int) chunk.Offset {
	if index == 0 {
		return 0
	}
	return m.chunks[index-1].Next()
}

func (m *model) next() chunk.Offset { return m.offsetAt(len(m.chunks)) }

func (m *model) digest() chunk.Digest {
	if len(m.chunks) == 0 {
		return 0
	}
	return m.chunks[len(m.chunks)-1].After
}

func (m *model) boundary(kept int) int {
	if kept == 0 {
		return 0
	}
	return max(0, len(m.chunks)-kept) / unitChunks * unitChunks
}

// retain drops the units below the stream's first offset, and those that the local limit may take.
func (m *model) retain(first chunk.Offset, saved retention.Saved) {
	floor := saved.LocalFloor(m.offsetAt(m.start), m.next(), m.offsetAt(m.boundary(m.keep)))
	for end := m.start + unitChunks; end <= len(m.chunks); end += unitChunks {
		if at := m.offsetAt(end); at <= first || at <= floor && end <= m.boundary(m.local) {
			m.start = end
		}
	}
}

// publish appends a chunk of two messages. The one publisher's sequence is the offset after them.
func (c *site) publish(m *model, bytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	unique := c.random.Uint64()
	entry := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32(nil, uint32(8+bytes/2)), unique)
	entry = append(entry, make([]byte, bytes/2)...)
	added := Chunk{Before: m.digest(), After: chunk.Digest(unique)}
	added.Content = chunk.Content{BaseOffset: m.next(), Timestamp: chunk.Timestamp(time.Now().UnixMilli()), Entries: 2, Records: 2, Data: slices.Repeat(entry, 2)}
	m.chunks = append(m.chunks, added)
	m.changes++
	m.bytes += uint64(len(added.Data))
}

// node is one process. It implements Metadata and Logger.
type node struct {
	*site
	id      protocol.NodeID
	service *Service
	history func(chunk.Incarnation, chunk.Epoch) History
	stop    context.CancelFunc
	ahead   chunk.Timestamp
	// While the node is cut off, it keeps its view, and its belief about the leader.
	frozen       *catalog.State
	frozenLeader protocol.NodeID
}

func (n *node) now() chunk.Timestamp { return chunk.Timestamp(time.Now().UnixMilli()) + n.ahead }

// lags lets even a node answer that is cut off from the metadata.
func (n *node) lags(ctx context.Context) (all []Lag) {
	if n.noLags.Load() {
		<-ctx.Done()
		return nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, other := range n.running {
		all = append(all, other.service.Lags()...)
	}
	return all
}

func (n *node) Info(message string, args ...any) { n.Warn(message, args...) }

func (n *node) Warn(message string, args ...any) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.logged = append(n.logged, fmt.Sprint(n.id, " ", message, args))
	if *verbose {
		n.t.Log(time.Now().Format(time.TimeOnly), n.name, n.id, message, args)
	}
}

func (n *node) Node() protocol.NodeID { return n.id }

func (n *node) Leader() (protocol.NodeID, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return cmp.Or(n.frozenLeader, n.leader), true
}

func (n *node) View() *catalog.State {
	n.mu.Lock()
	defer n.mu.Unlock()
	return cmp.Or(n.frozen, n.state)
}

var errFault = errors.New("a simulated fault")

// call carries out an effect, or not, or late, and may lose the answer. Its fate depends only on the
// seed, the caller and the time, so a seed replays whatever order the goroutines run in.
func (n *node) call(ctx context.Context, what string, late time.Duration, effect func() error) error {
	luck := hash(fmt.Appendf(nil, "%d %s %s %s %d", n.seed, n.name, n.id, what, time.Now().UnixNano()))
	n.mu.Lock()
	faulty, latency := int(luck%100) < n.faults, n.latency
	n.mu.Unlock()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	delay := time.Duration(luck >> 8 % uint64(latency))
	switch fate := luck >> 48 % 5; {
	case !faulty:
	case fate == 0:
		wait.Sleep(ctx, delay)
		return errFault
	case fate == 1: // the answer is lost
		time.Sleep(delay)
		_ = effect()
		return errFault
	case fate == 2: // it hangs
		wait.Sleep(ctx, 30*time.Second)
		return errFault
	case fate == 3: // it arrives after the caller has given up
		n.group.Go(func() {
			if wait.Sleep(n.t.Context(), time.Duration(luck>>4%uint64(late))) {
				_ = effect()
			}
		})
		wait.Sleep(ctx, delay)
		return errFault
	default: // it is slow
		delay *= 100
	}
	time.Sleep(delay)
	err := effect()
	time.Sleep(delay / 2)
	return err
}

func (n *node) reach(ctx context.Context, what string, effect func()) error {
	return n.call(ctx, what, 5*time.Second, func() error {
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.frozen != nil || ctx.Err() == context.Canceled && n.nodes == nil {
			return errFault
		}
		effect()
		return nil
	})
}

func (n *node) Current(ctx context.Context) error { return n.reach(ctx, "current", func() {}) }

func (n *node) Propose(ctx context.Context, body catalog.Body) (catalog.Result, error) {
	answer := make(chan catalog.Result, 1)
	if err := n.reach(ctx, fmt.Sprintf("%T", body), func() { answer <- n.apply(body) }); err != nil {
		return catalog.Result{}, err
	}
	return <-answer, nil
}

// replica implements Log.
type replica struct {
	*node
	stream chunk.Incarnation
}

func (r replica) leads(view *catalog.State) chunk.Epoch {
	if s, exists := view.Incarnation(r.stream); exists && s.Leader.Node == r.id {
		return s.Epoch
	}
	return 0
}

func (r replica) Progress() Progress {
	r.mu.Lock()
	defer r.mu.Unlock()
	m := r.logs[r.stream]
	p := Progress{Epoch: r.leads(cmp.Or(r.frozen, r.state)), Changes: m.changes, Bytes: m.bytes, First: m.offsetAt(m.start)}
	if at := m.boundary(m.keep); at > m.start {
		p.Expired = m.offsetAt(at)
	}
	return p
}

func (r replica) RestorePoint(context.Context) (*RestorePoint, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	m, epoch := r.logs[r.stream], r.leads(r.state)
	if epoch == 0 || r.frozen != nil {
		return nil, errFault
	}
	return &RestorePoint{
		Epoch: epoch, Time: r.now(), First: m.offsetAt(m.start), Next: m.next(), Digest: m.digest(),
		Offsets: []archive.Offset{{ConsumerName: "reader", Offset: m.offset}}, Sequences: []archive.Sequence{{PublisherName: "writer", Sequence: uint64(m.next())}},
	}, nil
}

func (r replica) Read(from chunk.Offset) iter.Seq2[*Chunk, error] {
	return func(yield func(*Chunk, error) bool) {
		r.mu.Lock()
		m := r.logs[r.stream]
		chunks, damaged, began := m.logOf(r.id), m.damaged, time.Now()
		r.mu.Unlock()
		for i := range chunks {
			holds := func(o chunk.Offset) bool { return chunks[i].BaseOffset <= o && o < chunks[i].Next() }
			if chunks[i].Next() > from && slices.ContainsFunc(damaged, holds) {
				yield(nil, segstore.ErrDamaged)
				break
			}
			if chunks[i].Next() > from && !yield(new(chunks[i]), nil) {
				break
			}
		}
		if waited := time.Since(began); waited > 0 {
			r.t.Errorf("invariant 3: a reader of the log has waited %v for the bucket", waited)
		}
	}
}

func (r replica) Totals(stored *catalog.Stored, to chunk.Offset) catalog.Totals {
	from, t := stored.First, stored.Dropped
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.logs[r.stream].chunks {
		if from <= c.BaseOffset && c.BaseOffset < to {
			t = t.Plus(catalog.Totals{Bytes: uint64(chunk.ClientHeaderLength + len(c.Data)), Messages: 2})
		}
	}
	return t
}

// nodeStore is the bucket as one node reaches it.
type nodeStore struct{ *node }

func (s nodeStore) request(ctx context.Context, kind objects.Kind, key string, effect func() error) error {
	_, own, _ := strings.Cut(key, "/")
	what, issued := kind.String()+" "+own[:strings.Index(own, "/")+1], time.Now()
	changes := kind != objects.Get && kind != objects.List
	s.mu.Lock()
	s.requests[what]++
	if changes && s.issued != nil && ctx.Err() == nil {
		s.issued(s.site, kind, own)
	}
	s.mu.Unlock()
	if strings.HasPrefix(own, layout.PartsPrefix) {
		what += own[:min(len(own), 43)]
	}
	return s.call(ctx, what, 2*s.settings.KeepDeleted, func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.down || s.noManifests && what == "put "+layout.ManifestsPrefix || s.noRestorePoints && what == "put "+layout.RestorePointsPrefix {
			return errFault
		}
		err := effect()
		if changes && err == nil && s.changed != nil {
			s.changed(s.site, kind, own, issued)
		}
		return err
	})
}

func (w *world) faulty() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.faults > 0
}

func (s nodeStore) Put(ctx context.Context, key string, data []byte) error {
	if s.swallows && hash([]byte(key))%4 == 0 && s.faulty() {
		return nil
	}
	return s.request(ctx, objects.Put, key, func() error { return s.place().Put(ctx, key, data) })
}

func (s nodeStore) Delete(ctx context.Context, key string) error {
	return s.request(ctx, objects.Delete, key, func() error { return s.place().Delete(ctx, key) })
}

func (s nodeStore) Copy(ctx context.Context, from, to string) error {
	return s.request(ctx, objects.Copy, from, func() error {
		if err := s.withheld[from]; err != nil {
			return err
		}
		return s.place().Copy(ctx, from, to)
	})
}

func (s nodeStore) Get(ctx context.Context, key string, from, length int64) (io.ReadCloser, error) {
	if err := s.request(ctx, objects.Get, key, func() error { return s.withheld[key] }); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.place().Get(ctx, key, from, length)
}

// List has short pages, each of which may be slow or fail.
func (s nodeStore) List(ctx context.Context, prefix, after string, limit int) iter.Seq2[objects.Object, error] {
	return func(yield func(objects.Object, error) bool) {
		page := func() bool {
			err := s.request(ctx, objects.List, prefix, func() error { return nil })
			return err == nil || yield(objects.Object{}, err) && false
		}
		n := 0
		if !page() {
			return
		}
		if after != "" && !strings.HasPrefix(after, prefix) {
			s.t.Errorf("a list of %s has the marker %s, which SeaweedFS misreads", prefix, after)
		}
		var place objects.Store
		s.locked(func() { place = s.place() })
		for o := range place.List(ctx, prefix, after, limit) {
			n++
			if !yield(o, nil) || n%100 == 0 && !page() {
				return
			}
		}
	}
}
