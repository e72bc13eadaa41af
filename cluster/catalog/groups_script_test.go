package catalog

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// TestRebalances plays the scripts in testdata/rebalances, whose README explains them.
func TestRebalances(t *testing.T) {
	files, err := filepath.Glob("testdata/rebalances/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no scripts: %v", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) { playScript(t, file) })
	}
}

// playScript plays each paragraph that has a line of dashes, and compares the result with the lines after that.
func playScript(t *testing.T, file string) {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	p := &player{t: t}
	steps := strings.Split(strings.TrimSpace(string(text)), "\n\n")
	for i, step := range steps {
		commands, want, isStep := strings.Cut(step, "\n----")
		got := p.play(commands)
		switch {
		case !isStep && got != "":
			t.Fatalf("%s: this step expects nothing:\n%s", file, step)
		case isStep && *rewrite:
			steps[i] = commands + "\n----\n" + got
		case got != strings.TrimSpace(want):
			t.Errorf("%s:\n%s\n---- got\n%s\n---- want%s", file, commands, got, want)
		}
	}
	if *rewrite {
		if err := os.WriteFile(file, []byte(strings.Join(steps, "\n\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// A player carries out a script's commands on the group "app".
type player struct {
	*kafkaWorld
	t       *testing.T
	answers []string // to the present command
}

// play returns the answers to a step's commands, and the state after them. It returns "" if there are only comments.
func (p *player) play(commands string) string {
	var lines []string
	played := false
	for line := range strings.SplitSeq(commands, "\n") {
		if strings.HasPrefix(line, "#") {
			continue
		}
		played = true
		p.answers = nil
		p.run(parseScriptCommand(line))
		checkState(p.t, p.state)
		if p.answers != nil {
			lines = append(lines, "> "+line+": "+strings.Join(p.answers, "; "))
		}
	}
	if !played {
		return ""
	}
	return strings.Join(append(lines, showGroups(p.state)...), "\n")
}

func (p *player) answer(format string, args ...any) {
	p.answers = append(p.answers, fmt.Sprintf(format, args...))
}

// propose answers with the refusals. It checks that each change is reported, and that a refusal changes nothing.
func (p *player) propose(b Body) {
	before := p.state
	outcomes := p.do(b).Outcomes
	checkChanges(p.t, before, p.state, p.changes)
	for i, outcome := range outcomes {
		switch {
		case outcome.Refusal == nil:
		case len(outcomes) > 1:
			p.answer("change %d refused as %s", i+1, outcome.Refusal.Code)
		default:
			p.answer("refused as %s", outcome.Refusal.Code)
			p.state = before
			p.refused(b, outcome.Refusal.Unwrap())
		}
	}
}

// A scriptCommand is a line such as "join a x,y owned=x:0".
type scriptCommand struct {
	line, verb string
	args       [2]string
	options    map[string]string
}

func parseScriptCommand(line string) scriptCommand {
	words := strings.Fields(line)
	c := scriptCommand{line: line, verb: words[0], options: map[string]string{}}
	var args []string
	for _, word := range words[1:] {
		if name, value, isOption := strings.Cut(word, "="); isOption {
			c.options[name] = value
		} else {
			args = append(args, word)
		}
	}
	copy(c.args[:], args)
	return c
}

func (c scriptCommand) option(name, otherwise string) string {
	return cmp.Or(c.options[name], otherwise)
}

func (p *player) number(text string) int {
	n, err := strconv.Atoi(text)
	if err != nil {
		p.t.Fatal(err)
	}
	return n
}

func commaList(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == ',' })
}

func (p *player) run(c scriptCommand) {
	if !p.runOnCluster(c) && !p.runAsStreamConsumer(c) && !p.runAsKafkaMember(c) {
		p.t.Fatalf("unknown command: %s", c.line)
	}
}

func (p *player) runOnCluster(c scriptCommand) (known bool) {
	name := c.args[0]
	switch c.verb {
	case "new":
		p.kafkaWorld = &kafkaWorld{world: newWorld(p.t)}
		for _, id := range []protocol.NodeID{"n1", "n2"} {
			p.ok(&PutNode{ID: id, Disk: "disk-" + string(id), Version: c.option("release", ReleaseOf(Version))})
		}
		p.ok(p.state.Raise())
	case "stream":
		p.propose(&CreateStreams{Streams: []NewStream{p.newStream(name)}})
	case "topic":
		p.propose(p.createTopic(name, p.number(c.args[1])))
	case "grow":
		p.grow(name)
	case "delete-topic":
		p.propose(&DeleteSuperStream{VHost: "/", Name: name})
	case "delete-stream":
		p.propose(&DeleteStreams{Streams: []OldStream{{"/", name, p.get(name).Incarnation}}})
		p.answerChanges()
	case "recover":
		p.propose(recoveryOf(p.get(name)))
	case "switch":
		demote := p.step(name, MirrorDemote)
		demote.Switched = true
		p.propose(demote)
	case "remove-node":
		p.propose(&RemoveNode{ID: protocol.NodeID(name)})
	case "restart":
		restored, err := Restore(p.state.Encode())
		if err != nil {
			p.t.Fatal(err)
		}
		p.state = restored
	case "clock":
		p.now = chunk.Timestamp(generationEpoch+p.number(name)) * 1000
	default:
		return false
	}
	return true
}

// answerChanges lists what the last command has told the nodes about groups.
func (p *player) answerChanges() {
	for _, change := range p.changes {
		switch {
		case change.Kind != GroupChanged:
		case change.Group == nil:
			p.answer("%s ends", groupLabel(change.GroupBefore))
		default:
			p.answer("%s changes", groupLabel(change.Group))
		}
	}
}

func (p *player) runAsStreamConsumer(c scriptCommand) (known bool) {
	switch c.verb {
	case "subscribe", "unsubscribe", "stopped":
		p.propose(simplestCommand(p.groupChange(c)))
	case "together":
		all := &ChangeGroups{}
		for part := range strings.SplitSeq(strings.TrimPrefix(c.line, c.verb), ";") {
			all.Changes = append(all.Changes, p.groupChange(parseScriptCommand(part)))
		}
		p.propose(all)
		p.answerChanges()
	case "close":
		id := p.subscription(c.args[0])
		p.propose(&LeaveGroups{Node: id.Node, Connections: []string{id.Connection}})
		p.answerChanges()
	case "activate":
		p.propose(&ActivateGroup{GroupRef{"/", c.args[0], "app"}})
	case "connect", "disconnect", "presume-down":
		reaches := map[string]Reach{"connect": Connected, "disconnect": Disconnected, "presume-down": PresumedDown}
		p.propose(&ReachMembers{protocol.NodeID(c.args[0]), reaches[c.verb]})
	case "watch":
		p.watch(c.options)
	default:
		return false
	}
	return true
}

// subscription parses CONNECTION[:SUBSCRIPTION][@NODE].
func (p *player) subscription(text string) MemberID {
	text, node, _ := strings.Cut(text, "@")
	connection, number, _ := strings.Cut(text, ":")
	return MemberAt(cmp.Or(node, "n1"), connection, uint8(p.number(cmp.Or(number, "0"))))
}

func (p *player) groupChange(c scriptCommand) GroupChange {
	acts := map[string]GroupAct{"subscribe": Join, "unsubscribe": Leave, "stopped": Stopped}
	stream := c.args[1]
	topic, _, _ := strings.Cut(stream, "-")
	change := GroupChange{
		Do:        cmp.Or(acts[c.verb], GroupAct(c.verb)),
		Group:     GroupRef{"/", stream, c.option("group", "app")},
		Partition: p.state.PartitionIndex("/", topic, stream),
		Member:    p.subscription(c.args[0]),
	}
	if id := c.options["id"]; id != "" {
		change.Instance = Instance{ID: id, User: c.option("user", "ada"), ByToken: c.options["login"] == "token", Joins: uint64(p.number(c.option("joins", "0")))}
	}
	return change
}

func simplestCommand(c GroupChange) Body {
	switch {
	case c.Instance != Instance{}:
		return &ChangeGroups{[]GroupChange{c}}
	case c.Do == Join:
		return &JoinGroup{c.Group, c.Partition, c.Member}
	case c.Do == Leave:
		return &LeaveGroups{Group: c.Group, Member: c.Member}
	}
	return &StoppedMember{c.Group, c.Member}
}

// watch does what the metadata's leader does about absent nodes. One round must be enough.
func (p *player) watch(absences map[string]string) {
	const timeoutMS = 10_000
	away := Away{}
	for node, absence := range absences {
		away[protocol.NodeID(node)] = Unseen
		if absence != "unseen" {
			away[protocol.NodeID(node)] = int64(p.number(absence))
		}
	}
	steps := GroupSteps(p.state, away, timeoutMS)
	if len(steps) == 0 {
		p.answer("no command")
	}
	for _, b := range steps {
		p.propose(b)
	}
	if more := GroupSteps(p.state, away, timeoutMS); len(more) > 0 {
		p.answer("%d more commands follow", len(more))
	}
}

func (p *player) runAsKafkaMember(c scriptCommand) (known bool) {
	id := c.args[0]
	generation := int32(p.number(c.option("generation", fmt.Sprint(p.led().Generation))))
	switch c.verb {
	case "join":
		p.propose(&p.join(c, "range").Join)
	case "assign":
		p.propose(&AssignKafkaMember{Member: appMember(id), Generation: p.member(id).Generation})
	case "leave":
		p.leave(id)
	case "heartbeat":
		p.sendHeartbeat(p.join(c, "uniform").Join, c.options["epoch"] == "0")
	case "settle":
		p.settleHeartbeats()
	case "pause":
		p.propose(KafkaMemberChange{Pause: &KafkaGeneration{ID: id, Generation: p.member(id).Generation}}.Alone("/", "app"))
	case "needs-leader":
		p.answer("%v", p.state.KafkaNeedsLeader("/", "app", &p.join(c, "range").Join.Consumer))
	case "led-join":
		p.propose(p.join(c, "range"))
	case "led-assign":
		assignment := p.ledAssignment()
		assignment.Leader.ID = id
		assignment.Generation = generation
		p.propose(assignment)
	case "end-joins":
		p.propose(&EndLedJoins{VHost: "/", Group: "app", Generation: generation})
	default:
		return false
	}
	return true
}

// join returns all that a member says about itself, for a join of any kind.
func (p *player) join(c scriptCommand, assignor string) *JoinLedGroup {
	led := ledJoin(c.args[0], c.option("type", ConsumerType), strings.ReplaceAll(c.options["offers"], ",", " "), commaList(c.args[1])...)
	if metadata := c.options["metadata"]; metadata != "" {
		led.Protocols[0].Metadata = []byte(metadata)
	}
	led.Join.Consumer.Assignor = c.option("assignor", assignor)
	led.Join.Consumer.Nonce = c.options["process"]
	led.Join.Consumer.InstanceID = c.options["instance"]
	topic, numbers, _ := strings.Cut(c.options["owned"], ":")
	owned := KafkaPartitions{}
	for _, number := range commaList(numbers) {
		owned[topic] = append(owned[topic], int32(p.number(number)))
	}
	led.Join.Owned = owned
	return led
}

// sendHeartbeat does what the Kafka port does: it proposes only a command that changes something.
func (p *player) sendHeartbeat(join JoinKafkaGroup, anew bool) {
	m, known := p.state.KafkaMemberByNonce("/", "app", cmp.Or(join.Consumer.Nonce, join.Consumer.ID))
	var epoch int32
	if known && !anew {
		epoch = m.Generation
	}
	if command := p.reconcile(join.Consumer, epoch, join.Owned); epoch == 0 || command.WouldChange(m) {
		p.propose(alone(command))
	} else {
		p.answer("no command")
	}
}

// settleHeartbeats lets all members follow their assignments until nothing moves.
func (p *player) settleHeartbeats() {
	for before := (*State)(nil); before != p.state; {
		before = p.state
		g, _ := before.KafkaGroup("/", "app")
		for _, m := range g.Members {
			now := p.member(m.ID)
			p.heartbeat(now.KafkaConsumer, now.Generation, now.Assigned(now.Topics))
		}
	}
}

// showGroups has a line for a led group, for each Kafka member and for each partition's group.
func showGroups(s *State) (lines []string) {
	for g := range s.KafkaGroups() {
		if g.IsLed() {
			lines = append(lines, "led group: "+showLed(g.Led))
		}
		for _, m := range g.Members {
			lines = append(lines, fmt.Sprintf("[%s]: %s", m.ID, showKafkaMember(s, g, &m)))
		}
	}
	for g := range s.Groups() {
		var members []string
		for _, m := range g.Members {
			members = append(members, showMember(m))
		}
		lines = append(lines, groupLabel(g)+": "+strings.Join(members, ", "))
	}
	if lines == nil {
		return []string{"no groups"}
	}
	return lines
}

// facts are the parts of a line.
type facts []string

func (f *facts) add(holds bool, words ...any) {
	if holds {
		*f = append(*f, strings.TrimSpace(fmt.Sprintln(words...)))
	}
}

func groupLabel(g *Group) string {
	f := facts{g.Stream}
	f.add(g.Name != "app", "group", g.Name)
	f.add(g.Slot != 0, "slot", g.Slot)
	return strings.Join(f, " ")
}

func showMember(m Member) string {
	name := m.Connection
	if m.Subscription != 0 {
		name += fmt.Sprint(":", m.Subscription)
	}
	if m.Kafka {
		name = "[" + name + "]"
	} else if m.Node != "n1" {
		name += "@" + string(m.Node)
	}
	f := facts{name, map[Role]string{Waiting: "waiting", Active: "active", Stopping: "stopping"}[m.Role]}
	f.add(m.Held, "held")
	f.add(m.Reach != Connected, m.Reach)
	f.add(m.Revoked > 0, "revoked", m.Revoked)
	return strings.Join(f, " ")
}

func showLed(led Led) string {
	f := facts{"type " + led.Type, string(led.Phase)}
	f.add(led.Generation != 0, "generation", led.Generation)
	f.add(led.Protocol != "", "protocol", led.Protocol)
	f.add(led.Leader != "", "leader", led.Leader)
	f.add(led.Assigned, "assigned")
	return strings.Join(f, ", ")
}

func showKafkaMember(s *State, g *KafkaGroup, m *KafkaMember) string {
	assigned, settled := s.KafkaAssignment(appMember(m.ID), nil)
	var f facts
	f.add(len(m.Topics) == 0, "no topics")
	f.add(len(m.Topics) > 0, "topics", strings.Join(m.Topics, ","))
	if m.SpeaksConsumerProtocol() {
		f.add(true, "epochs", showEpochs(m))
	} else {
		f.add(m.Joining, "joining")
		f.add(!settled && !m.Joining && !g.IsLed(), "must join again")
	}
	f.add(m.Nonce != "" && m.Nonce != m.ID, "process", m.Nonce)
	f.add(m.IsPaused(), "paused")
	f.add(m.Held.Count() > 0, "holds", showPartitions(m.Held))
	f.add(assigned.Count() < m.Held.Count() && !g.IsLed(), "assigned only", cmp.Or(showPartitions(assigned), "nothing"))
	f.add(s.KafkaJoinMayWait(appMember(m.ID)), "may wait")
	f.add(m.Assignment != nil, "assignment", string(m.Assignment))
	return strings.Join(f, ", ")
}

// showEpochs returns the range of those that the member accepts.
func showEpochs(m *KafkaMember) string {
	var epochs []int32
	for epoch := range m.Generation + 2 {
		if m.HasHadEpoch(epoch) {
			epochs = append(epochs, epoch)
		}
	}
	return fmt.Sprint(epochs[0], "..", epochs[len(epochs)-1])
}

func showPartitions(partitions KafkaPartitions) string {
	var topics []string
	for _, topic := range slices.Sorted(maps.Keys(partitions)) {
		numbers := strings.Trim(fmt.Sprint(partitions[topic]), "[]")
		topics = append(topics, topic+":"+strings.ReplaceAll(numbers, " ", ","))
	}
	return strings.Join(topics, " ")
}
