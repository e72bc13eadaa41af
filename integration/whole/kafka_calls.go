package whole

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cluster/catalog"
)

// The trials of calls send single requests to a healthy cluster, where each has one right answer. They draw each
// request's version and each connection's node. Each trial has a virtual host, a user and a group of its own name, so it
// knows all that a list must show.

// callTrial is one such trial. Its methods run beside the operator's goroutine.
type callTrial struct {
	*trial
	vhost   string
	packs   bool // its topics do
	began   time.Time
	command func(line string) outcome
	conns   []*trialConn
}

// callTrials lists them with the rule that each checks.
var callTrials = []struct {
	rule, name string
	run        func(*callTrial)
}{
	{"K4", "moved", (*callTrial).metadataOfMovedGroups},
	{"K9", "fields", (*callTrial).recordFields},
	{"K9", "codecs", (*callTrial).codecs},
	{"K9", "stored", (*callTrial).recordsOnTheStreamPort},
	{"K9", "foreign", (*callTrial).messagesOfTheStreamPort},
	{"K10", "acks", (*callTrial).acknowledgements},
	{"K10", "malformed", (*callTrial).refusedBatches},
	{"K10", "resent", (*callTrial).resentBatches},
	{"K10", "epochs", (*callTrial).gapsAndEpochs},
	{"K10", "producers", (*callTrial).manyProducers},
	{"K10", "predecessor", (*callTrial).failedPredecessor},
	{"K10", "wrap", (*callTrial).wrappingSequences},
	{"K10", "uncovered", (*callTrial).batchesThatNothingCovers},
	{"K11", "full", (*callTrial).fullAnswers},
	{"K11", "polls", (*callTrial).longPolls},
	{"K11", "bounds", (*callTrial).fetchBounds},
	{"K11", "again", (*callTrial).topicCreatedAgain},
	{"K12", "size", (*callTrial).retentionBySize},
	{"K12", "age", (*callTrial).retentionByAge},
	{"K14", "commits", (*callTrial).commits},
	{"K14", "lists", (*callTrial).commitsOfManyPartitions},
	{"K14", "many", (*callTrial).offsetsOfManyGroups},
	{"K14", "ids", (*callTrial).topicIDs},
	{"K14", "notes", (*callTrial).commitMetadata},
	{"K14", "versions", (*callTrial).groupsInEachVersion},
	{"K14", "tools", (*callTrial).groupsInTools},
	{"K14", "metadata", (*callTrial).metadata},
	{"K14", "names", (*callTrial).topicNames},
	{"K14", "creation", (*callTrial).topicCreation},
	{"K14", "deletion", (*callTrial).topicDeletion},
	{"K14", "served", (*callTrial).servedCalls},
	{"K14", "mirror", (*callTrial).mirrors},
	{"K14", "shared", (*callTrial).groupOfStreamConsumer},
	{"K15", "quotas", (*callTrial).quotas},
	{"K15", "rights", (*callTrial).permissions},
	{"K15", "revoked", (*callTrial).revocations},
	{"K15", "logins", (*callTrial).logins},
	{"K15", "scram", (*callTrial).scramKeys},
	{"K15", "tenants", (*callTrial).virtualHosts},
	{"K16", "cleanup", (*callTrial).cleanupBesidePolicies},
	{"K21", "search", (*callTrial).searchByTime},
	{"K21", "stamped", (*callTrial).searchByStoring},
	{"K22", "slow", (*callTrial).slowHandover},
	{"K23", "lives", (*callTrial).earlierLives},
	{"K24", "unheard", (*callTrial).unheardPartition},
	{"K25", "sticky", (*callTrial).stickyMoves},
	{"K26", "sessions", (*callTrial).fetchSessions},
}

// runCallTrials runs them at the same time: all, or those of some rules.
func (w *world) runCallTrials(rules ...string) {
	var parts []func()
	for _, c := range callTrials {
		if len(rules) > 0 && !slices.Contains(rules, c.rule) {
			continue
		}
		t := w.newCallTrial(c.rule, c.name)
		parts = append(parts, func() { t.runAlone(c.run) })
	}
	w.conduct(parts...)
}

// runLargeTrials is a step of its own, because they take much memory and CPU time.
func (w *world) runLargeTrials() {
	defer w.network.speedUp()() // or megabytes would hold up the nodes' heartbeats
	large := w.newCallTrial("K9", "large")
	evicted := w.newCallTrial("K10", "evicted")
	crowded := w.newCallTrial("K14", "crowded")
	w.conduct(
		func() { large.runAlone((*callTrial).largeRecords) },
		func() { evicted.runAlone((*callTrial).evictedProducers) },
		func() { crowded.runAlone((*callTrial).sharedMetadata) },
	)
}

func (w *world) newCallTrial(rule, name string) *callTrial {
	via := w.servingNode()
	t := &callTrial{trial: w.newTrial(name), began: time.Now(), command: func(line string) outcome {
		return w.runCommand(via, line, map[string]string{"MILLRACE_FROM_PASSWORD": "guest"})
	}}
	t.rule = rule
	t.vhost = t.group
	t.packs = w.kafka.packs && slices.Contains(packingTrials, name)
	w.events.add("trials of calls", 1)
	return t
}

// runAlone gives a trial its virtual host for as long as it runs.
func (t *callTrial) runAlone(run func(*callTrial)) {
	defer t.close()
	t.addOwnVHost()
	run(t)
	t.deleteOwnVHost()
}

func (t *callTrial) addOwnVHost() {
	t.addVHost(t.vhost)
	t.addUser(t.vhost)
	t.operate("permission set %s %[1]s --configure .* --write .* --read .*", t.vhost)
	if t.packs {
		t.operate("policy set --yes packing .* --vhost %s --compression-type producer", t.vhost)
	}
}

func (t *callTrial) deleteOwnVHost() { t.operate("vhost delete %s --now --yes", t.vhost) }

func (t *callTrial) close() {
	for _, c := range t.conns {
		_ = c.Close() // some are closed already
	}
	t.trial.close()
}

// operate runs a command, and waits until all nodes know its result.
func (t *callTrial) operate(format string, args ...any) {
	if got := t.command(fmt.Sprintf(format, args...)); got.code != 0 {
		t.fail("%v", got)
	}
	time.Sleep(spreadTime)
}

// addVHost also admits the operator.
func (t *callTrial) addVHost(name string) {
	t.operate("vhost add %s", name)
	t.operate("permission set guest %s --configure .* --write .* --read .*", name)
}

// addUser makes the name the password too.
func (t *callTrial) addUser(name string) {
	result, err := t.nodes[0].AdminParts().Cluster.Propose(context.Background(), &catalog.PutUser{Name: name, Hash: cheapHash(name)})
	t.expect("a new user", cmp.Or(err, result.Err()), nil)
}

func (t *callTrial) stream(name string) *catalog.Stream {
	s, exists := t.nodes[0].AdminParts().Cluster.View().Stream(t.vhost, name)
	if !exists {
		t.fail("there is no stream %s", name)
	}
	return s
}

// streamConfig leads to the stream port.
func (t *callTrial) streamConfig() client.Config {
	config := t.app.config(context.Background(), kafkaMachine)
	config.VirtualHost = t.vhost
	return config
}

// check fails unless a condition holds.
func (t *trial) check(holds bool, format string, args ...any) {
	if !holds {
		t.fail(format, args...)
	}
}

// expectRefusal is for requests whose code the manual leaves open. A client must not try them again.
func (t *trial) expectRefusal(what string, got error) {
	t.check(got != nil && !kerr.IsRetriable(got), "%s gives %v, not a final error", what, got)
}

// await repeats a call until it has no obstacle left.
func (t *trial) await(timeout time.Duration, obstacle func() string) {
	for began := time.Now(); ; time.Sleep(spreadTime) {
		why := obstacle()
		if why == "" {
			return
		}
		t.check(time.Since(began) < timeout, "after %v, %s", timeout, why)
	}
}

// trialConn ends its trial if a request gets no well-formed answer.
type trialConn struct {
	*kafkaConn
	*callTrial
	pinned      map[kmsg.Key]int16 // the versions that are not drawn
	lastVersion int16              // of any request
}

// dialNode does not log in.
func (t *callTrial) dialNode(node int) *trialConn {
	raw, err := t.app.dial(t.seeds[node])
	t.expect("a connection", err, nil)
	c := &trialConn{kafkaConn: raw, callTrial: t, pinned: map[kmsg.Key]int16{}}
	t.conns = append(t.conns, c)
	return c
}

func (t *callTrial) anyNode() int { return rand.IntN(len(t.seeds)) }

func (t *callTrial) connect() *trialConn { return t.connectTo(t.anyNode()) }

// connectTo uses the anonymous user in the default virtual host.
func (t *callTrial) connectTo(node int) *trialConn {
	if t.vhost == "/" {
		return t.dialNode(node)
	}
	return t.connectAs(node, t.vhost+":"+t.vhost)
}

func (t *callTrial) connectAs(node int, login string) *trialConn {
	c := t.dialNode(node)
	t.expect("the login of "+login, c.logIn("", login, login[strings.LastIndex(login, ":")+1:]), nil)
	return c
}

// connectToAll returns a connection to each node, in a random order.
func (t *callTrial) connectToAll() (conns []*trialConn) {
	for _, node := range rand.Perm(len(t.seeds)) {
		conns = append(conns, t.connectTo(node))
	}
	return conns
}

func (c *trialConn) logIn(authorization, user, password string) error {
	if code := exchange[*kmsg.SASLHandshakeResponse](c, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"}).ErrorCode; code != 0 {
		return kerr.ErrorForCode(code)
	}
	q := &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte(authorization + "\x00" + user + "\x00" + password)}
	return kerr.ErrorForCode(exchange[*kmsg.SASLAuthenticateResponse](c, q).ErrorCode)
}

// eachVersion pins each served version of a call in turn.
func (c *trialConn) eachVersion(key kmsg.Key, try func(version int16)) {
	defer delete(c.pinned, key)
	for v := servedVersions[key].oldest; v <= servedVersions[key].newest; v++ {
		c.pinned[key] = v
		try(v)
	}
}

// post sends a request in the pinned version, or else in its own or any later one.
func (c *trialConn) post(q kmsg.Request) {
	if v, isPinned := c.pinned[kmsg.Key(q.Key())]; isPinned {
		q.SetVersion(v)
	} else {
		drawVersion(q)
	}
	c.lastVersion = q.GetVersion()
	c.expect("sending "+kmsg.NameForKey(q.Key()), c.send(q), nil)
}

func nextAnswer[Response kmsg.Response](c *trialConn) Response {
	q := c.pending[0]
	a, err := c.receive()
	c.expect(fmt.Sprintf("version %d of %s", q.GetVersion(), kmsg.NameForKey(q.Key())), err, nil)
	return a.(Response)
}

func exchange[Response kmsg.Response](c *trialConn, q kmsg.Request) Response {
	c.post(q)
	return nextAnswer[Response](c)
}

// expectDisconnect fails if the node answers, or keeps the connection.
func (c *trialConn) expectDisconnect(after string) {
	began := time.Now()
	_, err := c.readFrame()
	c.check(err != nil && !errors.Is(err, errBadAnswer) && time.Since(began) < shortSession, "the connection goes on after %s", after)
}
