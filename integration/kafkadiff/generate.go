package kafkadiff

import (
	"math/rand/v2"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// actionsPerProgram is the length of a program. Most actions have a step that reads their change back.
	actionsPerProgram = 130
	// Every kafka3Every-th program may use the versions that Kafka 4 has dropped.
	kafka3Every = 4

	timeoutMillis = 30_000
)

// generator writes a program. It keeps a rough picture of the broker, so that most requests make sense. The picture
// only steers: where it is wrong, both brokers refuse a request.
type generator struct {
	*rand.Rand
	program Program
	turns   map[kmsg.Key]int // chooses each call's next version

	topics  []*topicModel
	groups  []*groupModel
	scratch int // counts the names that are used only once
	records int // counts the records, so that each has its own value
}

// actions lists what a program does, with weights.
var actions = []struct {
	weight int
	add    func(*generator)
}{
	{14, (*generator).produce},
	{6, (*generator).produceOddBatch},
	{6, (*generator).produceOddSequence},
	{10, (*generator).fetch},
	{6, (*generator).listOffsets},
	{2, (*generator).initProducerID},
	{3, (*generator).deleteRecords},

	{12, (*generator).commit},
	{5, (*generator).fetchOffsets},
	{2, (*generator).fetchOffsetsOfGroups},
	{2, (*generator).findCoordinator},
	{1, (*generator).findCoordinators},
	{3, (*generator).deleteOffsets},

	{6, (*generator).join},
	{3, (*generator).joinOddly},
	{3, (*generator).leave},
	{4, (*generator).heartbeat},
	{3, (*generator).sync},
	{2, (*generator).listGroups},
	{3, (*generator).describeGroups},
	{3, (*generator).deleteGroups},

	{5, (*generator).metadata},
	{2, (*generator).metadataByID},
	{2, (*generator).describeCluster},
	{5, (*generator).createOddTopic},
	{2, (*generator).deleteTopics},
	{1, (*generator).deleteTopicByID},
	{2, (*generator).createPartitions},
	{2, (*generator).describeLogDirs},
	{1, (*generator).alterReassignments},
	{1, (*generator).listReassignments},

	{3, (*generator).describeConfigs},
	{2, (*generator).alterConfigs},
	{5, (*generator).alterConfigsOddly},
	{2, (*generator).tryConfigValues},
	{1, (*generator).limitBatches},

	{1, (*generator).manageACLs},
	{2, (*generator).apiVersions},
	{3, (*generator).login},
}

// Generate returns the program of a seed.
func Generate(seed uint64) Program {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0)), program: Program{Seed: seed, NeedsKafka3: seed%kafka3Every == 0}, turns: map[kmsg.Key]int{}}
	for _, name := range []string{"a", "b", "odd"} {
		t := &topicModel{name: g.name(name)}
		g.topics = append(g.topics, t)
		g.createTopic(t)
	}
	for _, name := range []string{"g", "h"} {
		g.groups = append(g.groups, &groupModel{name: g.name(name), assignor: pick(g, "range", "range", "roundrobin", "sticky", "cooperative-sticky")})
	}
	var weighted []func(*generator)
	for _, action := range actions {
		for range action.weight {
			weighted = append(weighted, action.add)
		}
	}
	for range actionsPerProgram {
		pick(g, weighted...)(g)
	}
	if g.program.NeedsKafka3 {
		g.produceOldFormats()
	}
	g.readEverything()
	g.useCompactTopic()
	g.useLedGroups()
	g.searchByTime("CreateTime")
	g.searchByTime("LogAppendTime")
	if !g.program.NeedsKafka3 {
		g.useConsumerProtocol()
	}
	g.manageUsers()
	return g.program
}

func (g *generator) readEverything() {
	for _, t := range g.topics {
		for _, p := range t.partitions {
			g.readBack(p, 0)
		}
	}
	for _, group := range g.groups {
		g.add(&kmsg.OffsetFetchRequest{Version: g.versionFrom(kmsg.OffsetFetch, 2), Group: group.name})
	}
	g.listGroups()
	for range calls[kmsg.DescribeLogDirs].newest + 1 { // in each version
		g.describeLogDirs()
	}
	for range calls[kmsg.DeleteACLs].newest + 1 {
		g.manageACLs()
	}
}

func (g *generator) add(q kmsg.Request) { g.addStep(Step{request: q}) }

func (g *generator) addStep(s Step) { g.program.Steps = append(g.program.Steps, s) }

// version takes a call's versions in turn, so that a few programs cover them all.
func (g *generator) version(key kmsg.Key) int16 { return g.versionFrom(key, 0) }

// versionFrom is version for a request that needs a field of a later one.
func (g *generator) versionFrom(key kmsg.Key, oldest int16) int16 {
	call := calls[key]
	oldest = max(oldest, call.oldest)
	if !g.program.NeedsKafka3 {
		oldest = max(oldest, call.onKafka4)
	}
	if g.turns[key] == 0 {
		g.turns[key] = g.IntN(1000)
	}
	g.turns[key]++
	return oldest + int16(g.turns[key]%int(call.newest-oldest+1))
}

func (g *generator) name(name string) string { return g.program.prefix() + name }

// scratchName returns a new name. Requests that the brokers may treat differently take one, so that they don't
// spoil the comparison of the program's lasting topics and groups.
func (g *generator) scratchName() string {
	g.scratch++
	return g.name("x" + strings.Repeat("z", g.scratch/26) + string(rune('a'+g.scratch%26)))
}

// padded returns a new name of a length.
func (g *generator) padded(length int) string {
	name := g.scratchName()
	return name + strings.Repeat("n", length-len(name))
}

func (g *generator) oneIn(n int) bool { return g.IntN(n) == 0 }

func pick[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

// mostly returns the ordinary value, and once in n times one of the others.
func mostly[T any](g *generator, n int, ordinary T, others ...T) T {
	if g.oneIn(n) {
		return pick(g, others...)
	}
	return ordinary
}

// A variation turns an ordinary step into an odd one.
type variation struct {
	note  string
	apply func()
}

// vary applies one of the variations to a step, once in n times.
func (g *generator) vary(step *Step, n int, variations []variation) {
	if g.oneIn(n) {
		v := pick(g, variations...)
		step.note = v.note
		v.apply()
	}
}
