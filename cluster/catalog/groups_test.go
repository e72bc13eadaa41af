package catalog

import (
	"errors"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/millrace/millrace/replication/protocol"
)

// crew is a group that a test drives: members are named by one letter, which
// is their connection; capitals are on node n2.
type crew struct {
	*world
	ref       GroupRef
	partition int
}

func newCrew(t *testing.T, partition int) *crew {
	w := newWorld(t, "n1", "n2")
	w.stream("s", "n1")
	return &crew{w, GroupRef{"/", "s", "app"}, partition}
}

func (c *crew) upgradeTo(release string) {
	for _, id := range []protocol.NodeID{"n1", "n2"} {
		c.ok(&PutNode{ID: id, Disk: "disk-" + string(id), Version: release})
	}
	c.ok(c.state.Raise())
}

func member(name string) MemberID {
	node := protocol.NodeID("n1")
	if strings.ToUpper(name) == name {
		node = "n2"
	}
	return MemberID{Node: node, Connection: name, Subscription: 1}
}

// play carries out a script: +a joins, -a leaves, a! answers that it stopped,
// n2? loses contact, n2x is presumed down, n2. is back, ! activates.
func (c *crew) play(script string) {
	c.t.Helper()
	for _, word := range strings.Fields(script) {
		name := strings.Trim(word, "+-!?x.")
		var b Body
		switch {
		case word == "!":
			b = &ActivateGroup{c.ref}
		case word[0] == '+':
			b = &JoinGroup{c.ref, c.partition, member(name)}
		case word[0] == '-':
			b = &LeaveGroups{Group: c.ref, Member: member(name)}
		case strings.HasSuffix(word, "!"):
			b = &StoppedMember{c.ref, member(name)}
		case strings.HasSuffix(word, "?"):
			b = &ReachMembers{protocol.NodeID(name), Disconnected}
		case strings.HasSuffix(word, "x"):
			b = &ReachMembers{protocol.NodeID(name), PresumedDown}
		default:
			b = &ReachMembers{protocol.NodeID(name), Connected}
		}
		c.ok(b)
		if g, ok := c.state.Group("/", "s", "app"); ok {
			checkGroup(c.t, c.state, g)
		}
	}
}

// show writes the members: *active, ~stopping, ? disconnected, x presumed down.
func (c *crew) show() string {
	g, ok := c.state.Group("/", "s", "app")
	if !ok {
		return "none"
	}
	var words []string
	for _, m := range g.Members {
		text := map[Role]string{Active: "*", Stopping: "~", Waiting: ""}[m.Role] + m.Connection +
			map[Reach]string{Connected: "", Disconnected: "?", PresumedDown: "x"}[m.Reach]
		words = append(words, text)
	}
	return strings.Join(words, " ")
}

func TestGroup_refuses(t *testing.T) {
	c := newCrew(t, Plain)
	c.play("+a")
	c.refused(&JoinGroup{GroupRef{"/", "none", "app"}, Plain, member("a")}, ErrStreamMissing)
	c.refused(&JoinGroup{c.ref, 0, member("b")}, ErrGroupDiffers)
	c.refused(&JoinGroup{c.ref, -2, member("b")}, ErrBadArgument)
	c.refused(&JoinGroup{GroupRef{"/", "s", strings.Repeat("g", 256)}, Plain, member("b")}, ErrBadArgument)
	c.refused(&LeaveGroups{Group: c.ref, Member: member("b")}, ErrGroupMissing)
	c.refused(&StoppedMember{c.ref, member("b")}, ErrGroupMissing)
	c.refused(&ActivateGroup{GroupRef{"/", "s", "none"}}, ErrGroupMissing)
	c.refused(&ReachMembers{"n1", "somewhere"}, ErrBadArgument)
	longID := GroupChange{Do: Join, Group: c.ref, Partition: Plain, Member: member("b"), Instance: Instance{ID: strings.Repeat("x", 65)}}
	c.upgradeTo("0.6.0")
	c.refused(&ChangeGroups{[]GroupChange{longID}}, ErrBadArgument)
	c.ok(&JoinGroup{GroupRef{"/", "s", ""}, Plain, member("b")}) // an empty name is a name
	if err := GroupName("\xff"); !errors.Is(err, ErrBadArgument) {
		t.Errorf("a name that JSON can't carry: %v", err)
	}
}

func TestPartitionIndex(t *testing.T) {
	w := newWorld(t, "n1")
	w.ok(&CreateSuperStream{VHost: "/", Name: "super", Partitions: partitions("p-2", "p-0")})
	for stream, want := range map[string]int{"p-2": 0, "p-0": 1, "other": Plain} {
		if got := w.state.PartitionIndex("/", "super", stream); got != want {
			t.Errorf("%s is number %d, want %d", stream, got, want)
		}
	}
	if got := w.state.PartitionIndex("/", "none", "p-0"); got != Plain {
		t.Errorf("without a super stream: %d", got)
	}
}

// A command says the version that it came with: nodes of two versions go on
// together until a new one is used.
func TestEncode_saysSince(t *testing.T) {
	for want, body := range map[string]Body{`{"v":1,`: &JoinGroup{}, `{"v":2,`: &ChangeGroups{}} {
		if got := string(Command{Body: body}.Encode()); !strings.HasPrefix(got, want) {
			t.Errorf("%s does not begin with %s", got, want)
		}
	}
}

// An active member reads alone, in any order of joins, leaves, answers and outages.
func TestGroup_activeMemberIsAlone(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		c := newCrew(t, Plain+random.IntN(4))
		c.upgradeTo("0.3.0")
		script := "+A"
		c.play(script)
		g, _ := c.state.Group("/", "s", "app")
		for range 40 {
			words := strings.Fields("+A +B +c +d n1? n1x n1. n2? n2x n2. !")
			for _, m := range g.Members {
				words = append(words, m.Connection+"!")
				if len(g.Members) > 1 {
					words = append(words, "-"+m.Connection)
				}
			}
			word := words[random.IntN(len(words))]
			script += " " + word
			c.play(word)
			g, _ = c.state.Group("/", "s", "app")
			roles := map[Role]int{}
			for _, m := range g.Members {
				if m.Reach != PresumedDown {
					roles[m.Role]++
				}
			}
			if roles[Active] > 0 && roles[Active]+roles[Stopping] > 1 {
				t.Fatalf("partition %d: %s ends as %q", c.partition, script, c.show())
			}
		}
	}
}
