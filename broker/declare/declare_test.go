package declare

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// client is a user who has no right on names with "secret", and only the named one on
// "read-only" and "write-only".
type client struct{ Rules }

func newClient(t *testing.T) *client {
	c := &client{Rules{View: catalog.New(), VHost: "/", User: "ada", StreamsPerNode: 6, May: func(a catalog.Action, name string) bool {
		return !strings.Contains(name, "secret") && (!strings.HasSuffix(name, "-only") || name == a.String()+"-only")
	}}}
	err := cmp.Or(c.do(&catalog.CreateVHost{Name: "/"}, nil), c.do(&catalog.PutNode{ID: "n1", Disk: "d", Version: catalog.ReleaseOf(catalog.Floor)}, nil))
	if err = cmp.Or(err, c.do(c.View.Raise(), nil), c.create("read-only", catalog.Arguments{}), c.create("write-only", catalog.Arguments{})); err != nil {
		t.Fatal(err)
	}
	return c
}

func (c *client) do(command catalog.Body, err error) error {
	if err != nil || command == nil {
		return err
	}
	if err := c.View.CheckCommand(catalog.Command{Body: command}); err != nil {
		panic("the rules returned a command that a member does not know: " + err.Error())
	}
	next, result, _, err := c.View.Apply(catalog.Command{Body: command}.Encode())
	c.View = next
	return cmp.Or(err, result.Err())
}

func (c *client) create(name string, a catalog.Arguments) error {
	return c.do(&catalog.CreateStreams{Streams: []catalog.NewStream{{
		VHost: "/", Name: name, Arguments: a, Replicas: []protocol.NodeID{"n1"}, Incarnation: chunk.Incarnation(c.View.Version()),
	}}}, nil)
}

// run carries out "VERB NAME WORD... {ARGUMENTS}". A dash is the empty name.
func (c *client) run(line string) error {
	line, object, _ := strings.Cut(line, "{")
	var arguments Arguments
	_ = json.Unmarshal([]byte("{"+object), &arguments)
	w := append(strings.Fields(line), "", "")
	name, has := strings.TrimPrefix(w[1], "-"), func(flag string) bool { return slices.Contains(w[2:], flag) }
	b := Binding{name, w[2], has("exchange"), w[3], arguments}
	switch w[0] {
	case "queue":
		a, exists, err := c.DeclareStream(Queue{Name: name, Durable: !has("transient"), Exclusive: has("exclusive"), AutoDelete: has("auto"), Arguments: arguments})
		if err != nil || exists {
			return err
		}
		return c.create(name, a)
	case "queue?":
		_, err := c.Stream(name)
		return err
	case "delete-queue":
		_, err := c.DeleteStream(name)
		return err
	case "exchange":
		return c.do(c.DeclareExchange(Exchange{name, w[2], !has("transient"), has("auto"), has("internal"), arguments}))
	case "exchange?":
		return c.Exchange(name)
	case "delete":
		return c.do(c.DeleteExchange(name, has("unused")))
	case "bind":
		return c.do(c.Bind(b))
	}
	return c.do(c.Unbind(b))
}

type step struct {
	line string
	code int
	says string
}

func (c *client) play(t *testing.T, steps []step) {
	t.Helper()
	for _, s := range steps {
		if err := c.run(s.line); Code(err) != s.code || (err == nil) != (s.code == 0) || err != nil && !strings.Contains(err.Error(), s.says) {
			t.Errorf("%s: %d %v, want %d %s", s.line, Code(err), err, s.code, s.says)
		}
	}
}

const stream = ` {"x-queue-type": "stream"}`

func TestRules_queues(t *testing.T) {
	newClient(t).play(t, []step{
		{"queue a", 406, "only streams"},
		{`queue a {"x-queue-type": "quorum"}`, 406, "only streams"},
		{"queue -" + stream, 406, "only streams"},
		{"queue a transient" + stream, 406, "durable"},
		{"queue a exclusive" + stream, 406, "exclusive"},
		{"queue a auto" + stream, 406, "auto-delete"},
		{"queue amq.a" + stream, 403, "reserved"},
		{`queue a {"x-queue-type": "stream", "x-max-age": "soon"}`, 406, "max-age"},
		{`queue a {"x-queue-type": "stream", "x-message-ttl": 5}`, 406, "'x-message-ttl' for a stream; use x-max-age"},
		{`queue a {"x-queue-type": "stream", "x-expires": 5}`, 406, "x-expires"},
		{`queue a {"x-queue-type": "stream", "x-max-length": 5}`, 406, "x-max-length"},
		{"queue? a", 404, ""},
		{"delete-queue a", 404, ""},
		{`queue a {"x-queue-type": "stream", "x-max-length-bytes": 5, "x-owner": 1}`, 0, ""},
		{`queue a {"x-queue-type": "stream", "x-max-length-bytes": 5, "x-message-ttl": 5}`, 0, ""}, // it exists
		{`queue a {"x-max-length-bytes": 5}`, 0, ""},
		{"queue a" + stream, 406, "inequivalent arg 'x-max-length-bytes' for queue 'a' in vhost '/': received none but current is '5'"},
		{`queue a {"x-queue-type": "classic"}`, 406, "inequivalent arg 'x-queue-type'"},
		{`queue a {"x-max-length-bytes": 5, "x-stream-filter-size-bytes": 32}`, 0, ""},
		{"queue? a", 0, ""},
		{"queue? read-only", 0, ""},
		{"queue? secret", 403, ""},
		{"queue read-only" + stream, 403, "configure"},
		{"delete-queue write-only", 403, "configure"},
		{"delete-queue a", 0, ""},
		{"queue b" + stream, 0, ""}, {"queue c" + stream, 0, ""}, {"queue d" + stream, 0, ""},
		{"queue e" + stream, 406, "streams_per_node"},
	})
}

// Each row is a client's call about an exchange, with its answer.
func TestRules_exchanges(t *testing.T) {
	newClient(t).play(t, []step{
		{"exchange? x", 404, ""},
		{"exchange? -", 0, ""},
		{"exchange? amq.topic", 0, ""},
		{"exchange? secret", 403, ""},
		{"exchange - direct", 403, "default"},
		{"exchange amq.mine direct", 403, "reserved"},
		{"exchange amq.topic topic", 0, ""},
		{"exchange amq.topic direct", 406, "type"},
		{"exchange secret topic", 403, "configure"},
		{"exchange x headers", 406, "only streams"},
		{"exchange x", 406, "type"},
		{`exchange x topic {"alternate-exchange": "read-only"}`, 403, "write"},
		{`exchange x topic {"a": "` + strings.Repeat("a", 1024) + `"}`, 406, "1024 bytes"},
		{"exchange x topic", 0, ""},
		{`exchange x topic {"x-owner": "ada"}`, 0, ""},
		{"exchange x fanout", 406, "inequivalent arg 'type' for exchange 'x' in vhost '/': received 'fanout' but current is 'topic'"},
		{"exchange x topic transient", 406, "durable"},
		{"exchange x topic auto", 406, "auto_delete"},
		{"exchange x topic internal", 406, "internal"},
		{`exchange x topic {"alternate-exchange": "y"}`, 406, "alternate"},

		{"bind - write-only k", 403, "default"},
		{"bind amq.default write-only k", 403, "default"},
		{"bind x amq.default k exchange", 403, "default"},
		{"bind x read-only k", 403, "write"},
		{"bind write-only write-only k", 403, "read"},
		{"bind x none k", 404, "stream"},
		{"bind none write-only k", 404, "exchange"},
		{"bind x none k exchange", 404, "exchange"},
		{"bind x write-only \xff", 406, "UTF-8"},
		{"bind x write-only " + strings.Repeat("k", 256), 406, "255"},
		{"bind x write-only k", 0, ""},
		{"bind x write-only k", 0, ""},
		{"delete x unused", 406, "has bindings"},
		{"unbind x read-only k", 403, ""},
		{"unbind x write-only other", 0, ""},
		{"unbind x write-only k", 0, ""},
		{"delete amq.topic", 403, "built in"},
		{"delete secret", 403, ""},
		{"delete x unused", 0, ""},
		{"delete x", 404, ""},

		{"exchange 1 topic", 0, ""}, {"exchange 2 topic", 0, ""}, {"exchange 3 direct", 0, ""},
		{"exchange 4 topic", 0, ""}, {"exchange 5 topic", 0, ""}, {"exchange 6 topic", 0, ""},
		{"exchange 7 topic", 406, "streams_per_node"},
	})
}

// A super stream arrives in pieces.
func TestRules_superStream(t *testing.T) {
	for _, declaration := range []string{`exchange s direct {"x-super-stream": true}`, "exchange s direct transient"} {
		c := newClient(t)
		c.play(t, []step{
			{declaration, 0, ""}, {declaration, 0, ""},
			{"queue s-0" + stream, 0, ""}, {"queue s-1" + stream, 0, ""}, {"queue s-2" + stream, 0, ""},
			{`bind s s-1 1 {"x-stream-partition-order": "last"}`, 406, "whole number"},
			{`bind s s-1 1 {"x-stream-partition-order": 1}`, 0, ""},
			{`bind s s-0 0 {"x-stream-partition-order": 0}`, 0, ""},
			{"bind s s-2 2", 0, ""}, {"unbind s s-2 2", 0, ""},
		})
		if super, ok := c.View.SuperStream("/", "s"); !ok || !slices.Equal(super.Streams(), []string{"s-0", "s-1"}) {
			t.Errorf("%s: %+v", declaration, super)
		}
		c.play(t, []step{{"delete s", 0, ""}, {"queue? s-0", 0, ""}})
	}
}

func TestExchangeOf_declaresTheSame(t *testing.T) {
	for _, traits := range []catalog.Traits{{}, {Type: catalog.Direct}, {Type: catalog.Topic, Transient: true, AutoDelete: true, Internal: true, Alternate: "a", Others: `{"b":[1]}`}} {
		if got := ExchangeOf(&catalog.Exchange{Traits: traits}).Traits(); got != traits {
			t.Errorf("%+v comes back as %+v", traits, got)
		}
	}
}
