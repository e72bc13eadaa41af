package node

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/node/config"
)

const growSales = "POST /api/v1/super-streams/%2F/sales/grow"

func startWithSales(t *testing.T) *apiNode {
	n := startAPINode(t, func(c *config.Config) { c.Broker.UntrackedConsumers = "^live$" })
	n.must("POST /api/v1/super-streams", `{"name":"sales","partitions":2,"arguments":{"max-age":"7D"}}`)
	return n
}

func answerOf[T any](n *apiNode, call, body string) (answer T) {
	n.t.Helper()
	if err := json.Unmarshal([]byte(n.must(call, body)), &answer); err != nil {
		n.t.Fatal(err)
	}
	return answer
}

func (n *apiNode) wantFindings(call, body, want string) {
	n.t.Helper()
	if got, list := n.findings(call, body); got != want {
		n.t.Errorf("%s %s: %s, want %s: %+v", call, body, got, want, list)
	}
}

func (n *apiNode) wantPartitions(want string) {
	n.t.Helper()
	super, _ := n.cluster.View().SuperStream("/", "sales")
	if got := strings.Join(super.Streams(), " "); got != want {
		n.t.Errorf("the partitions are %s, want %s", got, want)
	}
}

func TestGrow_copiesSettingsAndStartsConsumers(t *testing.T) {
	n := startWithSales(t)
	n.must("PUT /api/v1/streams/%2F/sales/retention?partitions=all", `{"max-age":"30D"}`)
	n.must("POST /api/v1/cluster/replicas", `{"stream":"sales-1","wanted":5}`)
	n.must("PUT /api/v1/streams/%2F/sales-0/tracking/stored%FF", `{"offset":0}`)
	n.subscribe("sales-1", map[string]string{"name": "connected"})
	n.subscribe("sales-1", map[string]string{"name": "live"})
	n.wantFindings(growSales, `{"partitions":4}`, "200 note partition note partition")
	n.wantPartitions("sales-0 sales-1 sales-2 sales-3")
	for _, name := range []string{"sales-2", "sales-3"} {
		if s, _ := n.cluster.View().Stream("/", name); s.AsDeclared().MaxAge != "7D" || s.InForce().MaxAge != "30D" || s.WantedCopies() != 5 {
			t.Errorf("%+v", s)
		}
		var starts []string
		for _, e := range answerOf[[]admin.TrackingEntry](n, "GET /api/v1/streams/%2F/"+name+"/tracking", "") {
			starts = append(starts, admin.Exact(e.Name, e.NameBase64)+" "+e.State)
		}
		if !slices.Equal(starts, []string{"connected unstored", "stored\xff unstored"}) {
			t.Errorf("%s has %q", name, starts)
		}
	}
	before := n.changes()
	n.wantFindings(growSales, `{"partitions":4}`, "200")
	if added := n.changes()[len(before):]; len(added) > 0 {
		t.Errorf("a second call changes %q", added)
	}
}

func TestGrow_refusalsChangeNothing(t *testing.T) {
	for name, row := range map[string]struct {
		setup      []string // calls and their bodies
		body, want string
	}{
		"fewer":           {body: `{"partitions":1}`, want: "400"},
		"too many":        {body: `{"partitions":1001}`, want: "400"},
		"a long name":     {body: `{"binding_keys":["a","` + strings.Repeat("k", 300) + `"]}`, want: "400"},
		"not numbered":    {[]string{growSales, `{"binding_keys":["eu","eu"]}`}, `{"partitions":4}`, "400"},
		"a quota":         {[]string{"PUT /api/vhost-limits/%2F/max-queues", `{"value":3}`}, `{"partitions":4}`, "429"},
		"demoted":         {[]string{"POST /api/v1/mirrors/demote", `{"vhost":"/","streams":["sales"]}`}, `{"partitions":4}`, "412"},
		"it would hide":   {[]string{"POST /api/v1/super-streams", `{"name":"sales-3","partitions":1}`}, `{"partitions":4}`, "409"},
		"other arguments": {[]string{"POST /api/v1/streams", `{"name":"sales-3"}`}, `{"partitions":4}`, "409"},
		"another's partition": {
			[]string{"POST /api/v1/super-streams", `{"name":"sales-eu","partitions":1,"arguments":{"max-age":"7D"}}`}, `{"binding_keys":["eu-0"]}`, "409",
		},
		"another's messages": {
			[]string{"POST /api/v1/streams", `{"name":"sales-3","arguments":{"max-age":"7D"}}`, "POST /console/streams/%2F/sales-3/messages", `{"body":"x"}`},
			`{"partitions":4}`, "409",
		},
		"a permission": {
			[]string{"POST /api/v1/users", `{"name":"app"}`, "PUT /api/v1/permissions/%2F/app", `{"read":"^sales(-[0-2])?$"}`},
			`{"partitions":4}`, "412 note partition note partition refuses rights",
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := startWithSales(t)
			for call := range slices.Chunk(row.setup, 2) {
				n.must(call[0], call[1])
			}
			before := n.changes()
			n.wantFindings(growSales+"?dry_run=true", row.body, row.want)
			n.wantFindings(growSales, row.body, row.want)
			if added := n.changes()[len(before):]; len(added) > 0 {
				t.Errorf("it has changed %q", added)
			}
		})
	}
}

func TestGrow_despiteANamedPublisherAndANarrowPolicy(t *testing.T) {
	n := startWithSales(t)
	c, err := client.Open(t.Context(), client.Config{Addr: n.Addresses().Stream}, client.Options{Reference: "import"})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.Publish(t.Context(), "sales-0", client.Message{}); err != nil {
		t.Fatal(err)
	}
	n.must("PUT /api/policies/%2F/p", `{"pattern":"^sales-[01]$","definition":{"max-length-bytes":1000000}}`)
	n.wantStatus(growSales, `{"partitions":3}`, http.StatusPreconditionFailed)
	n.wantFindings(growSales+"?accept=publisher", `{"partitions":3}`, "200 accepted publisher note partition note partition note settings")
}

// The first call has created sales-2, and nothing else.
func TestGrow_finishesAnInterruptedCall(t *testing.T) {
	n := startWithSales(t)
	n.must("POST /api/v1/streams", `{"name":"sales-2","arguments":{"max-age":"7D"}}`)
	n.must("PUT /api/v1/streams/%2F/sales-0/tracking/app", `{"offset":0}`)
	n.must(growSales, `{"partitions":4}`)
	n.wantPartitions("sales-0 sales-1 sales-2 sales-3")
	n.must("GET /api/v1/streams/%2F/sales-2/tracking/app", "")
}
