// Package catalogtest draws catalogs of release 0.10, whose topics have limits from every source at once. Tests of the
// upgrade, of copies and of Kafka's tools use them to check that no limit falls.
package catalogtest

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// Topics are the super streams of each catalog, in the virtual host "/". Each has two partitions.
var Topics = []string{"a", "b", "c"}

// Cluster is a catalog that a test changes.
type Cluster struct {
	*catalog.State
	t testing.TB
}

// Empty returns a cluster of one node that runs a version, with the virtual host "/".
func Empty(t testing.TB, version int) *Cluster {
	c := &Cluster{State: catalog.New(), t: t}
	c.runAt(version)
	c.Must(&catalog.CreateVHost{Name: "/"})
	return c
}

func (c *Cluster) runAt(version int) {
	c.Must(&catalog.PutNode{ID: "n1", Disk: "d", Version: catalog.ReleaseOf(version)})
	c.Must(&catalog.RaiseVersion{To: version})
}

// Upgraded returns the cluster after its upgrade to this release.
func (c *Cluster) Upgraded() *Cluster {
	upgraded := *c
	upgraded.runAt(catalog.Version)
	return &upgraded
}

// Must carries a command out, or fails the test.
func (c *Cluster) Must(body catalog.Body) {
	c.t.Helper()
	command := catalog.Command{Body: body}
	next, result, _ := c.Do(command)
	if err := result.Err(); err != nil {
		c.t.Fatalf("%T %+v: %v", body, body, err)
	}
	if _, raises := body.(*catalog.RaiseVersion); !raises && c.CheckCommand(command) != nil {
		c.t.Fatalf("%T %+v: %v", body, body, c.CheckCommand(command))
	}
	c.State = next
}

// Create creates a stream on the cluster's node.
func (c *Cluster) Create(n catalog.NewStream) *catalog.Stream {
	c.t.Helper()
	n.VHost = "/"
	n.Incarnation = chunk.Incarnation(c.Version() + 1)
	n.Replicas = []protocol.NodeID{"n1"}
	c.Must(&catalog.CreateStreams{Streams: []catalog.NewStream{n}})
	s, _ := c.Stream("/", n.Name)
	return s
}

// Partitions returns the streams of one of Topics.
func (c *Cluster) Partitions(topic string) (streams []*catalog.Stream) {
	for _, name := range c.KafkaTopic("/", topic).Streams {
		s, _ := c.Stream("/", name)
		streams = append(streams, s)
	}
	return streams
}

// WantKept fails the test if a stream has a lower limit than it had.
func WantKept(t testing.TB, what string, had, has *catalog.Stream) {
	t.Helper()
	if lowered := has.Retention().LoweredLimits(had.Retention()); lowered != "" {
		t.Fatalf("%s gives %s %s\nbefore: %s\nafter:  %s", what, has.Name, lowered, sourcesOf(had), sourcesOf(has))
	}
}

func sourcesOf(s *catalog.Stream) string {
	return fmt.Sprintf("declared %v, configs %s, set %v, policies %v and %v, configs first: %v",
		s.AsDeclared().Map(), s.Kafka.Text, s.Setting().Map(), s.Policy, s.OperatorPolicy, s.ConfigsFirst)
}

// WantAllKept is WantKept for each stream of an earlier catalog.
func WantAllKept(t testing.TB, what string, before, after *catalog.State) {
	t.Helper()
	for _, had := range slices.Collect(before.Streams()) { // an iterator would hide the caller from t.Helper
		has, exists := after.Stream(had.VHost, had.Name)
		if !exists {
			t.Fatalf("%s lacks %s", what, had.Name)
		}
		WantKept(t, what, had, has)
	}
}

// Draw returns the cluster of release 0.10 that a seed stands for.
func Draw(t testing.TB, seed uint64) *Cluster {
	d := drawing{rand.New(rand.NewPCG(seed, 0))}
	c := Empty(t, catalog.Release010)
	for _, topic := range Topics {
		d.topic(c, topic)
	}
	c.Must(d.policies())
	return c
}

// DrawPolicies returns the command that gives a cluster the policies of a seed.
func DrawPolicies(seed uint64) *catalog.ChangePolicies {
	return drawing{rand.New(rand.NewPCG(seed, 1))}.policies()
}

type drawing struct{ *rand.Rand }

func (d drawing) oneIn(n int) bool { return d.IntN(n) == 0 }

// amount draws from few values, so that sources often agree. Two of them lie within a quarter of each other.
func (d drawing) amount() int { return []int{1_000, 20_000, 22_000, 300_000}[d.IntN(4)] }

// limits draws stream arguments, each of which is missing in half of the cases.
func (d drawing) limits() map[string]string {
	limits := map[string]string{}
	if d.oneIn(2) {
		limits["max-age"] = fmt.Sprint(d.amount(), "s")
	}
	if d.oneIn(2) {
		limits["max-length-bytes"] = fmt.Sprint(d.amount())
	}
	return limits
}

func (d drawing) configs() map[string]string {
	if d.oneIn(4) {
		return nil
	}
	configs := map[string]string{}
	limit := func(name string, unit int) {
		switch d.IntN(5) {
		case 0:
			configs[name] = "-1"
		case 1, 2, 3:
			configs[name] = fmt.Sprint(d.amount() * unit)
		}
	}
	limit("retention.ms", 1000)
	limit("retention.bytes", 1)
	if d.oneIn(6) {
		configs["cleanup.policy"] = []string{"compact", "compact,delete", "delete"}[d.IntN(3)]
	}
	return configs
}

// topic gives the second partition other settings now and then, as when another port has declared it.
func (d drawing) topic(c *Cluster, name string) {
	declared, configs := d.limits(), d.configs()
	set := map[string]string{}
	if d.oneIn(4) {
		set = d.limits()
	}
	create := &catalog.CreateSuperStream{VHost: "/", Name: name}
	for i := range 2 {
		arguments, _ := catalog.ParseArguments(declared)
		create.Partitions = append(create.Partitions, catalog.NewPartition{Key: fmt.Sprint(i), NewStream: catalog.NewStream{
			VHost: "/", Name: fmt.Sprint(name, "-", i), Arguments: arguments, Incarnation: chunk.Incarnation(100*c.Version() + uint64(i)), Replicas: []protocol.NodeID{"n1"},
		}})
		if d.oneIn(5) {
			declared = d.limits()
		}
	}
	c.Must(create)
	for _, s := range c.Partitions(name) {
		kafka, _ := catalog.NewKafkaConfigs(configs)
		c.Must(&catalog.SetKafkaConfigs{VHost: "/", Changes: []catalog.KafkaConfigsChange{{Streams: []chunk.Incarnation{s.Incarnation}, To: kafka}}})
		change, _ := catalog.ParseRetention(set)
		c.Must(&catalog.SetRetention{VHost: "/", Name: s.Name, Incarnation: s.Incarnation, Change: change})
		if d.oneIn(8) {
			set = d.limits()
		}
		if configs != nil && d.oneIn(8) {
			configs = maps.Clone(configs)
			configs["retention.ms"] = fmt.Sprint(d.amount() * 1000)
		}
	}
}

func (d drawing) policies() *catalog.ChangePolicies {
	change := &catalog.ChangePolicies{VHost: "/", Shorten: true}
	for i := range d.IntN(5) {
		definition := `{"stream-filter-size-bytes": 16`
		limits := d.limits()
		if age := limits["max-age"]; age != "" {
			definition += fmt.Sprintf(`, "max-age": %q`, age)
		}
		if size := limits["max-length-bytes"]; size != "" {
			definition += `, "max-length-bytes": ` + size
		}
		change.Set = append(change.Set, catalog.Policy{
			PolicyName: catalog.PolicyName{Name: fmt.Sprint("p", i), Operator: d.oneIn(4)}, ApplyTo: "streams", Priority: int64(i),
			Pattern: []string{"", "", "^a-", "^[bc]-", "-1$"}[d.IntN(5)], Definition: definition + "}",
		})
	}
	return change
}
