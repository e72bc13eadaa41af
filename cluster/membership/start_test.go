package membership

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/identity"
	"github.com/millrace/millrace/cluster/metaraft"
	"github.com/millrace/millrace/cluster/raftstore"
	"github.com/millrace/millrace/replication/protocol"
)

// A startCase is the start of node "m", whose disk is "mine". Each node's address is its name.
type startCase struct {
	name string

	id         identity.Identity
	book       []string // the other members in its address book
	voters     []string // in its raft store
	streams    int
	generation uint64
	accepts    bool // the operator has created AcceptFile
	joins      Joins
	offline    bool // it has no Network
	oldFormat  bool // its data directory is below the floor

	neighbours []fakeNode
	calls      []question // arrive after a second

	want  string // founds, joins, joins anew, returns, waits or stops
	text  string // a part of the reason to wait or stop
	after time.Duration
}

// fakeNode answers one-shot RPCs.
type fakeNode struct {
	response
	pledges   bool
	refusal   error // of a join or a mark
	goesAfter time.Duration
	uses      string // see ofEarlierRelease
}

var (
	emptyDisk = identity.Identity{Joining: true}
	firstDisk = identity.Identity{Cluster: "own", Founding: true}
	soleDisk  = identity.Identity{Cluster: "c", Since: 5}
	usedDisk  = identity.Identity{Cluster: "c", Since: 5, Together: true}
)

func emptyNeighbour(name string) fakeNode {
	return fakeNode{response: response{Me: introduction{Node: protocol.NodeID(name), Disk: name, Boot: name, Address: name, Outdated: true, Agreed: catalog.New().Agreed()}}, pledges: true}
}

// startingMember knows node m by its present disk.
func startingMember(name string) fakeNode {
	n := emptyNeighbour(name)
	n.pledges = false
	n.Me.Cluster = "c"
	n.Me.Outdated = false
	n.You = identity.Peer{Disk: "mine", Version: 5}
	return n
}

func member(name string) fakeNode {
	return startingMember(name).with(func(n *fakeNode) {
		n.Me.Member = true
		n.Me.Agreed = catalog.Version
	})
}

// ofEarlierRelease makes a node one of 0.10 or earlier, whose cluster uses the version of a release.
func ofEarlierRelease(release string) func(*fakeNode) {
	return func(n *fakeNode) {
		n.Me.Agreed = 0
		n.Me.Leader = n.Me.Node
		n.uses = release
	}
}

func (n fakeNode) with(change func(*fakeNode)) fakeNode {
	change(&n)
	return n
}

func remembers(number uint64) func(*fakeNode) {
	return func(n *fakeNode) { n.YourGeneration = identity.Generation{Disk: "mine", Number: number} }
}

func fails(err error) func(*fakeNode) {
	return func(n *fakeNode) { n.Failure = new(metaraft.FailureOf(err)) }
}

func knowsNewerDisk(n *fakeNode) { n.You = identity.Peer{Disk: "newer", Version: 9} }

func joinList(expect int, addresses ...string) Joins {
	return Joins{Addresses: addresses, Expect: expect}
}

var startCases = []startCase{
	{name: "a new node without a network", id: firstDisk, offline: true, want: "founds"},
	{name: "a single node without a network", id: soleDisk, offline: true, want: "returns"},
	{name: "one of several without a network", id: usedDisk, offline: true, want: "stops", text: "no way to talk"},

	{name: "a first node that nobody calls", id: firstDisk, want: "founds", after: soleListens},
	{name: "a first node that a member misses", id: firstDisk, want: "joins anew",
		calls: []question{{Ask: askHello, Me: member("a").Me, Missed: "m"}}, neighbours: []fakeNode{member("a")}},
	{name: "a founder that a member of its own cluster misses", id: identity.Identity{Cluster: "c", Founding: true}, want: "founds", after: soleListens,
		calls: []question{{Ask: askHello, Me: member("a").Me, Missed: "m"}}},
	{name: "a first node that a new node calls", id: firstDisk, want: "founds", after: soleListens,
		calls: []question{{Ask: askHello, Me: emptyNeighbour("a").Me}}, neighbours: []fakeNode{emptyNeighbour("a")}},

	{name: "a new node beside a member", id: emptyDisk, joins: joinList(3, "a", "b"), neighbours: []fakeNode{member("b")}, want: "joins"},
	{name: "a new node that lists only itself", id: emptyDisk, joins: joinList(1, "m", "alias"), want: "waits", text: "join names only this node",
		neighbours: []fakeNode{emptyNeighbour("m").with(func(n *fakeNode) { n.Me.Address = "alias" })}},
	{name: "a new node that nobody answers", id: emptyDisk, joins: joinList(1, "a"), want: "waits", text: "a: refused"},
	{name: "a new node beside a member without a quorum", id: emptyDisk, joins: joinList(1, "a"), want: "waits", text: "lost quorum",
		neighbours: []fakeNode{member("a").with(func(n *fakeNode) { n.refusal = metaraft.ErrUnavailable })}},
	{name: "a new node with the name of a running one", id: emptyDisk, joins: joinList(1, "a"), want: "stops", text: "another node of this name",
		neighbours: []fakeNode{member("a").with(fails(metaraft.ErrTwin))}},
	{name: "a node that was removed while it joined", id: identity.Identity{Joining: true, Cluster: "c"}, joins: joinList(1, "a"), want: "stops", text: "removed",
		neighbours: []fakeNode{member("a").with(func(n *fakeNode) { n.refusal = metaraft.ErrRemoved })}},
	{name: "a joining node that finds only another cluster", id: identity.Identity{Joining: true, Cluster: "d"}, joins: joinList(1, "a"), want: "stops", text: "another cluster",
		neighbours: []fakeNode{member("a").with(fails(metaraft.ErrOtherCluster))}},
	{name: "a joining node beside new nodes", id: identity.Identity{Joining: true, Cluster: "c"}, joins: joinList(3, "x", "y"), want: "waits",
		neighbours: []fakeNode{emptyNeighbour("x"), emptyNeighbour("y")}},

	{name: "a new node beside 0.10", id: emptyDisk, joins: joinList(1, "a"), want: "joins", neighbours: []fakeNode{member("a").with(ofEarlierRelease("0.10.0"))}},
	{name: "a new node beside 0.9", id: emptyDisk, joins: joinList(1, "a"), want: "waits", text: "node by node", neighbours: []fakeNode{member("a").with(ofEarlierRelease("0.9.0"))}},
	{name: "a new node beside 0.1", id: emptyDisk, joins: joinList(1, "a"), want: "waits", text: "node by node", neighbours: []fakeNode{member("a").with(ofEarlierRelease("0.1.0"))}},
	{name: "a new node beside an earlier release without a quorum", id: emptyDisk, joins: joinList(1, "a"), want: "waits", text: "does not take this node in yet",
		neighbours: []fakeNode{member("a").with(ofEarlierRelease("0.10.0")).with(func(n *fakeNode) { n.refusal = metaraft.ErrUnavailable })}},
	{name: "three new nodes beside a starting member of an earlier release", id: emptyDisk, joins: joinList(3, "a", "x", "y"), want: "waits", text: "it waits for a",
		neighbours: []fakeNode{startingMember("a").with(ofEarlierRelease("0.10.0")), emptyNeighbour("x"), emptyNeighbour("y")}},
	{name: "a new node that reaches 0.9 and a current cluster", id: emptyDisk, joins: joinList(1, "a", "b"), want: "waits", text: "node by node",
		neighbours: []fakeNode{member("a").with(ofEarlierRelease("0.9.0")), member("b").with(func(n *fakeNode) { n.Me.Cluster = "d" })}},
	{name: "old data beside 0.9", id: usedDisk, oldFormat: true, book: []string{"a", "b"}, want: "waits", text: "node by node",
		neighbours: []fakeNode{startingMember("a"), member("b").with(ofEarlierRelease("0.9.0"))}},
	{name: "old data beside a starting node of an earlier release", id: usedDisk, oldFormat: true, book: []string{"a", "b"}, want: "waits", text: "node by node",
		neighbours: []fakeNode{startingMember("a").with(ofEarlierRelease("0.9.0"))}},
	{name: "old data after a full stop", id: usedDisk, oldFormat: true, book: []string{"a", "b"}, want: "returns", neighbours: []fakeNode{startingMember("a")}},
	{name: "old data beside removed nodes that still run", id: usedDisk, oldFormat: true, book: []string{"a", "b"}, joins: joinList(3, "a", "b", "x", "y"), want: "returns",
		neighbours: []fakeNode{startingMember("a"), startingMember("b"), startingMember("x").with(ofEarlierRelease("0.9.0")), member("y").with(ofEarlierRelease("0.1.0"))}},
	{name: "a lost journal beside 0.10", id: usedDisk, oldFormat: true, book: []string{"a", "b"}, want: "returns",
		neighbours: []fakeNode{startingMember("a").with(ofEarlierRelease("0.10.0")), member("b").with(ofEarlierRelease("0.10.0"))}},
	{name: "data of 0.10 beside a starting node of 0.10", id: usedDisk, book: []string{"a", "b"}, want: "returns",
		neighbours: []fakeNode{startingMember("a").with(ofEarlierRelease("0.10.0"))}},

	{name: "a new node that a member's join list names", id: emptyDisk, joins: joinList(2, "x"), want: "waits", text: "add a to join",
		calls: []question{{Ask: askHello, Me: member("a").Me}}, neighbours: []fakeNode{member("a")}},
	{name: "a new node at the address of a missing member", id: emptyDisk, joins: joinList(2, "x"), want: "joins",
		calls: []question{{Ask: askHello, Me: member("a").Me, Missed: "former"}}, neighbours: []fakeNode{member("a")}},
	{name: "a new node that an operator invites", id: emptyDisk, joins: joinList(2, "x"), want: "joins",
		calls: []question{{Ask: askHello, Me: member("a").Me}, {Ask: askHello, Me: member("a").Me, Invites: true}}, neighbours: []fakeNode{member("a")}},
	{name: "a supporter that its founder calls", id: pledgedTo("a", "a"), joins: joinList(2, "x"), want: "joins",
		calls: []question{{Ask: askHello, Me: member("a").Me}}, neighbours: []fakeNode{member("a")}},
	{name: "a new node without a join list that a member calls", id: emptyDisk, joins: joinList(3), want: "joins",
		calls: []question{{Ask: askHello, Me: member("a").Me}}, neighbours: []fakeNode{member("a")}},

	{name: "the first of three new nodes", id: emptyDisk, joins: joinList(3, "x", "y"), neighbours: []fakeNode{emptyNeighbour("x"), emptyNeighbour("y")}, want: "founds"},
	{name: "three of five listed hosts", id: emptyDisk, joins: joinList(3, "a", "b", "x", "y"), neighbours: []fakeNode{emptyNeighbour("x"), emptyNeighbour("y")}, want: "founds"},
	{name: "three new nodes beside a starting member", id: emptyDisk, joins: joinList(3, "a", "x", "y"), want: "waits", text: "it waits for a at a, which knows cluster c",
		neighbours: []fakeNode{startingMember("a"), emptyNeighbour("x"), emptyNeighbour("y")}},
	{name: "three new nodes after a member has fallen silent", id: emptyDisk, joins: joinList(3, "a", "x", "y"), want: "waits", text: "it waits for a",
		neighbours: []fakeNode{startingMember("a").with(func(n *fakeNode) { n.goesAfter = time.Second }), emptyNeighbour("x"), emptyNeighbour("y")}},
	{name: "two of three new nodes", id: emptyDisk, joins: joinList(3, "x", "y"), neighbours: []fakeNode{emptyNeighbour("x")}, want: "waits", text: "2 of 3 expected nodes are here (m, x)"},
	{name: "the second of three new nodes", id: emptyDisk, joins: joinList(3, "a", "x"), neighbours: []fakeNode{emptyNeighbour("a"), emptyNeighbour("x")}, want: "waits", text: "waiting for a to found"},
	{name: "a later node has the administrator", id: emptyDisk, joins: joinList(2, "x"), want: "waits", text: "waiting for x to found",
		neighbours: []fakeNode{emptyNeighbour("x").with(func(n *fakeNode) { n.Me.Administrator = true })}},
	{name: "a founder without enough pledges", id: emptyDisk, joins: joinList(3, "x", "y"), want: "waits", text: "2 of 3 expected nodes agree",
		neighbours: []fakeNode{emptyNeighbour("x"), emptyNeighbour("y").with(func(n *fakeNode) { n.pledges = false })}},
	{name: "a founder that reaches one supporter at two nodes' addresses", id: emptyDisk, joins: joinList(3, "x"), want: "waits", neighbours: []fakeNode{emptyNeighbour("x")},
		calls: []question{{Ask: askHello, Me: emptyNeighbour("y").with(func(n *fakeNode) { n.Me.Address = "x" }).Me}}},
	{name: "a founder that meets an earlier one", id: pledgedTo("m", "mine"), joins: joinList(2, "a"), want: "waits", text: "waiting for a to found",
		neighbours: []fakeNode{emptyNeighbour("a").with(func(n *fakeNode) { n.Me.Pledge = n.Me.support() })}},
	{name: "a supporter whose founder is away", id: pledgedTo("z", "z"), joins: joinList(2, "x", "z"), neighbours: []fakeNode{emptyNeighbour("x")}, want: "waits", text: "waiting for z to found"},
	{name: "a supporter whose founder was emptied", id: pledgedTo("z", "former"), joins: joinList(2, "z"), neighbours: []fakeNode{emptyNeighbour("z")}, want: "waits", text: "waiting for z to found"},
	{name: "a supporter whose founder has given up", id: pledgedTo("z", "z"), joins: joinList(2, "z"), neighbours: []fakeNode{emptyNeighbour("z")}, want: "founds"},
	{name: "streams without metadata", id: emptyDisk, streams: 2, joins: joinList(2, "x"), neighbours: []fakeNode{emptyNeighbour("x")}, want: "waits", text: "has lost the metadata"},

	{name: "a sole member", id: soleDisk, voters: []string{"m"}, want: "returns", after: soleListens},
	{name: "a sole member whose address book lags", id: usedDisk, book: []string{"a"}, voters: []string{"m"}, want: "returns", after: soleListens},
	{name: "a sole member that a removed node calls", id: soleDisk, voters: []string{"m"}, generation: 4, calls: witnessCall("mine", 4, 5), want: "returns"},
	{name: "a sole member that a node remembers by an earlier disk", id: soleDisk, voters: []string{"m"}, generation: 3, calls: witnessCall("older", 4, 2), want: "returns"},
	{name: "a sole member's old copy that a witness calls", id: soleDisk, voters: []string{"m"}, calls: witnessCall("mine", 4, 5), want: "stops", text: "only voter"},
	{name: "a sole member's replaced disk", id: soleDisk, voters: []string{"m"}, calls: witnessCall("newer", 4, 9), want: "stops", text: "old copy"},
	{name: "a sole member's old copy that lists a witness", id: soleDisk, voters: []string{"m"}, joins: joinList(1, "a"), want: "stops", text: "old copy",
		neighbours: []fakeNode{member("a").with(remembers(4))}},
	{name: "a copy from before the second vote", id: usedDisk, book: []string{"a"}, voters: []string{"m"}, want: "stops", text: "old copy",
		neighbours: []fakeNode{member("a").with(remembers(4))}},
	{name: "a recovered node", id: identity.Identity{Cluster: "c", Since: 5, Recovered: true}, voters: []string{"m"}, generation: 9, joins: joinList(1, "a"), want: "returns",
		neighbours: []fakeNode{member("a").with(knowsNewerDisk)}},
	{name: "a member with a majority", id: usedDisk, book: []string{"a", "b"}, neighbours: []fakeNode{startingMember("a")}, want: "returns"},
	{name: "a member without a majority", id: usedDisk, book: []string{"a", "b", "d", "e"}, neighbours: []fakeNode{startingMember("a")}, want: "waits", text: "missing: b, d, e"},
	{name: "a quorum shortens the list of members", id: usedDisk, book: []string{"a", "b", "d", "e"}, want: "returns",
		neighbours: []fakeNode{member("a").with(func(n *fakeNode) { n.Roster = roster{[]protocol.NodeID{"a", "b", "m"}, 9} })}},
	{name: "another cluster has taken an address", id: usedDisk, book: []string{"a", "b"}, want: "returns",
		neighbours: []fakeNode{member("a").with(fails(metaraft.ErrOtherCluster)), member("b")}},
	{name: "an empty stranger has taken an address", id: usedDisk, book: []string{"a", "b"}, want: "waits", text: "missing: a, b",
		neighbours: []fakeNode{emptyNeighbour("x").with(func(n *fakeNode) { n.Me.Address = "a" })}},
	{name: "a member with a twin", id: usedDisk, book: []string{"a", "b"}, neighbours: []fakeNode{member("a").with(fails(metaraft.ErrTwin))}, want: "stops", text: "another node of this name"},
	{name: "an empty node has a member's name", id: usedDisk, book: []string{"a", "b"}, want: "returns",
		neighbours: []fakeNode{emptyNeighbour("m").with(fails(metaraft.ErrUnavailable)).with(func(n *fakeNode) { n.Me.Address = "a" }), member("b")}},
	{name: "two empty nodes have one name", id: emptyDisk, joins: joinList(2, "a"), want: "stops", text: "another node of this name",
		neighbours: []fakeNode{emptyNeighbour("m").with(fails(metaraft.ErrTwin)).with(func(n *fakeNode) { n.Me.Address = "a" })}},
	{name: "a replaced disk", id: usedDisk, book: []string{"a", "b"}, neighbours: []fakeNode{member("a").with(knowsNewerDisk), member("b").with(knowsNewerDisk)}, want: "joins anew"},

	{name: "an old copy beside a quorum", id: usedDisk, book: []string{"a", "b"}, generation: 3, neighbours: []fakeNode{member("a").with(remembers(4))}, want: "returns"},
	{name: "an old copy that makes a majority", id: usedDisk, book: []string{"a", "b"}, generation: 3, neighbours: []fakeNode{startingMember("a").with(remembers(4))},
		want: "waits", text: "old copy, so it waits for the other nodes to form a quorum; missing: b"},
	{name: "an old copy that the operator accepts", id: usedDisk, book: []string{"a", "b"}, generation: 3, accepts: true,
		neighbours: []fakeNode{startingMember("a").with(remembers(4))}, want: "returns"},
	{name: "the second of two old copies", id: usedDisk, book: []string{"a", "b"}, generation: 3, want: "returns", after: 2 * turnTimeout,
		neighbours: []fakeNode{startingMember("a").with(func(n *fakeNode) { n.Me.Outdated = true }), startingMember("b").with(remembers(4))}},
}

// witnessCall is the call of a member that remembers a generation of node m.
func witnessCall(disk string, generation, version uint64) []question {
	remembered := memory{Generation: identity.Generation{Disk: disk, Number: generation}, Version: version}
	return []question{{Ask: askHello, Me: member("a").Me, Missed: "m", Remembers: map[protocol.NodeID]memory{"m": remembered}}}
}

func pledgedTo(founder protocol.NodeID, disk string) identity.Identity {
	return identity.Identity{Joining: true, Pledge: identity.Pledge{Founder: founder, Disk: disk}}
}

// TestFindCluster lists what a starting node does, by its files, its settings and its neighbours' answers.
func TestFindCluster(t *testing.T) {
	for _, c := range startCases {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				got, text := c.run(t, c.prepare(t))
				if got != c.want || !strings.Contains(text, c.text) {
					t.Errorf("the node %s (%s), want: %s (%s)", got, text, c.want, c.text)
				}
				prompt := c.after > 0 || len(c.calls) == 0 && got != "waits"
				if took := time.Since(began); prompt && (took < c.after || took > c.after+time.Second/2) {
					t.Errorf("it took %v, want %v", took, c.after)
				}
			})
		})
	}
}

func (c startCase) prepare(t *testing.T) *Local {
	dir := t.TempDir()
	id := c.id
	id.Format = 1
	id.Node = "m"
	id.Disk = "mine"
	always := func() error { return nil }
	book, err := identity.OpenAddressBook(dir)
	generations := identity.OpenGenerations(dir)
	err = errors.Join(err, writeVoters(dir, c.voters), generations.Advance("mine", c.generation, 0, always))
	if c.accepts {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, AcceptFile), nil, 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, node := range c.book {
		book.Put(protocol.NodeID(node), identity.Peer{Address: node, Disk: node, Version: 1})
	}
	config := Config{
		Dir: dir, Node: "m", Streams: c.streams, Endpoints: catalog.Endpoints{Node: "m"}, Version: catalog.Announce(""), Joins: c.joins, Log: hclog.NewNullLogger(),
		Format: fakeFormat{atFloor: !c.oldFormat}, Identity: identity.NewStore(dir, id, always), Addresses: book, Generations: generations, Presence: identity.NewPresence(nil),
		Raft: metaraft.New(t.Context(), metaraft.Config{Node: "m", Dir: dir, Log: hclog.NewNullLogger()}),
	}
	if !c.offline {
		config.Network = fakeNetwork{nodes: c.neighbours, began: time.Now()}
	}
	l, _ := New(config)
	return l
}

// writeVoters makes a raft store.
func writeVoters(dir string, voters []string) error {
	store, err := raftstore.Open(dir, hclog.NewNullLogger(), func(error) {})
	if err != nil {
		return err
	}
	var servers raft.Configuration
	for _, voter := range voters {
		servers.Servers = append(servers.Servers, raft.Server{ID: raft.ServerID(voter), Address: raft.ServerAddress(voter)})
	}
	if len(voters) > 0 {
		err = store.Logs.StoreLog(&raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(servers)})
	}
	return errors.Join(err, store.Close())
}

func (c startCase) run(t *testing.T, l *Local) (outcome, text string) {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	l.Waiting = func(why string) { text = why }
	defer time.AfterFunc(time.Second, func() {
		for _, q := range c.calls {
			l.ServeOneShot(ctx, q.Me.Node, metaraft.Encode(q))
		}
	}).Stop()
	err := l.FindCluster(ctx)
	synctest.Wait() // a call may still write to the directory; in a node, closing the port waits for that
	switch id := l.Identity.Get(); {
	case errors.Is(err, context.DeadlineExceeded):
		return "waits", text
	case err != nil:
		return "stops", err.Error()
	case id.Founding:
		return "founds", ""
	case id.Joining && id.Disk != "mine":
		return "joins anew", ""
	case id.Joining:
		return "joins", ""
	}
	return "returns", ""
}

type fakeFormat struct {
	DataFormat
	atFloor bool
}

func (f fakeFormat) AtFloor() bool { return f.atFloor }

type fakeNetwork struct {
	Network
	nodes []fakeNode
	began time.Time
}

func (fakeNetwork) Belong(string)              {}
func (fakeNetwork) Certified() (string, error) { return "", nil }

func (f fakeNetwork) OneShotRPC(_ context.Context, addr string, text []byte) ([]byte, error) {
	var q question
	if err := json.Unmarshal(text, &q); err != nil {
		return nil, err
	}
	for _, n := range f.nodes {
		if gone := n.goesAfter > 0 && time.Since(f.began) > n.goesAfter; n.Me.Address != addr || gone {
			continue
		}
		if n.uses == "0.1.0" {
			return nil, ErrLinkVersion
		}
		if n.uses != "" && q.Ask == askJoin && catalog.KnownBy(q.Join.Version) < catalog.KnownBy(n.uses) {
			fails(fmt.Errorf("%w: this cluster uses version %s, and so on", metaraft.ErrRemoved, n.uses))(&n)
		}
		n.Pledged = q.Ask == askPledge && n.pledges
		if n.refusal != nil && q.Ask != askHello {
			fails(n.refusal)(&n)
		}
		return metaraft.Encode(n.response), nil
	}
	return nil, errors.New("refused")
}
