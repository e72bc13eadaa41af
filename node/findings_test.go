package node

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/node/config"
	"github.com/millrace/millrace/wire"
)

// oddName needs escaping in a header, a page and a terminal.
const oddName = "bül\r\nling: <b>😀"

// findings returns an answer's status, and its findings as "verdict kind".
func (n *apiNode) findings(call, body string) (summary string, list []admin.Finding) {
	n.t.Helper()
	res, text := n.send(call, body)
	list = admin.FindingsIn(res.Header)
	var failure admin.Failure
	if res.StatusCode >= 300 && json.Unmarshal([]byte(text), &failure) == nil {
		list = append(list, failure.Findings...)
	}
	summary = fmt.Sprint(res.StatusCode)
	for _, f := range list {
		summary += fmt.Sprint(" ", f.Severity, " ", f.Kind)
	}
	return summary, list
}

func (n *apiNode) subscribe(stream string, properties map[string]string) {
	n.t.Helper()
	conn, err := client.Dial(n.t.Context(), client.Config{Addr: n.Addresses().Stream})
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(conn.Abort)
	consumer := client.ConsumerConfig{Stream: stream, Offset: wire.OffsetSpec{Type: wire.OffsetFirst}, Properties: properties, Deliver: func(*client.Delivery) {}}
	if _, err := conn.Subscribe(n.t.Context(), consumer); err != nil {
		n.t.Fatal(err)
	}
}

func startWithFindings(t *testing.T) *apiNode {
	file := filepath.Join(t.TempDir(), "secret.json")
	if err := os.WriteFile(file, []byte(`{"queues": [{"name": "s", "type": "stream"}, {"name": "quiet", "type": "stream"}]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	n := startAPINode(t, func(c *config.Config) { c.DefinitionsFile = file })
	n.must("POST /api/v1/super-streams", `{"name":"sales","partitions":4}`)
	n.must("POST /console/streams/%2F/s/messages", `{"body":"x"}`)
	for _, user := range []string{"a", "b", "c", "d"} {
		n.must("POST /api/v1/users", `{"name":"`+user+`","tags":["resume"]}`)
	}
	n.subscribe("s", map[string]string{"name": "billing"})
	n.subscribe("quiet", nil)
	return n
}

func TestFindings_ofEachRoute(t *testing.T) {
	n := startWithFindings(t)
	const offset = "/api/v1/streams/%2F/s/tracking/"
	for _, row := range []struct{ call, body, want string }{
		{"PUT " + offset + "old?accept=", `{"offset":0}`, "200 note new-name"},
		{"PUT " + offset + "old?accept=", `{"offset":1}`, "200 note beyond-end"},
		{"PUT " + offset + "old?accept=beyond-end", `{"offset":2}`, "200"},
		{"PUT " + offset + "billing", `{"offset":0}`, "412 refuses connected"},
		{"PUT " + offset + "billing?dry_run=true", `{"offset":0}`, "412 refuses connected"},
		{"PUT " + offset + "billing?dry_run=true&accept=connected", `{"offset":0}`, "200 accepted connected note new-name"},
		{"PUT " + offset + "billing?accept=connected", `{"offset":0}`, "200 accepted connected note new-name"},
		{"POST " + offset + "copy?accept=resume,unknown", `{"from":"old","to":"billing","overwrite":true}`, "412 refuses connected"},
		{"DELETE " + offset + "billing?accept=&dry_run=true", "", "412 refuses connected"},
		{"DELETE " + offset + "billing?accept=resume,connected", "", "204 accepted connected"},
		{"DELETE " + offset + "billing?accept=connected&dry_run=true", "", "404 accepted connected"},
		{"PUT /api/v1/streams/%2F/quiet/tracking/x?accept=new-name,beyond-end", `{"offset":0}`, "200 note connected"},

		{"PUT /api/v1/users/a/tags?accept=", `{"tags":["resume","monitoring"]}`, "204 note replace"},
		{"PUT /api/v1/users/a/tags", `{"tags":[]}`, "412 note replace refuses resume"},
		{"PUT /api/v1/users/a/tags?accept=resume", `{"tags":[]}`, "204 accepted resume note replace"},
		{"PUT /api/users/b?accept=", `{"tags":"monitoring"}`, "412 note replace refuses resume"},
		{"PUT /api/users/b", `{"tags":"monitoring"}`, "204 accepted resume note replace"},
		{"POST /api/v1/definitions", `{"vhosts":[{"name":"new"}],"users":[{"name":"c","tags":""}]}`, "412 refuses resume"},
		{"POST /api/v1/definitions?accept=resume", `{"users":[{"name":"c","tags":""}]}`, "200 accepted resume"},
		{"POST /api/definitions", `{"users":[{"name":"d","tags":""}]}`, "204 accepted resume"},

		{"PUT /api/v1/permissions/%2F/c?replace=false", `{"read":"^sales$","write":"^sales$"}`, "204 note pattern note pattern"},
		{"PUT /api/v1/permissions/%2F/c?replace=false", `{"read":"^sales"}`, "409"},
		{"PUT /api/v1/permissions/%2F/c?replace=no", `{"read":"^sales"}`, "400"},
		{"PUT /api/v1/permissions/%2F/c?dry_run=true", `{"read":"^sales"}`, "200 note replace note result"},
		{"POST /api/v1/policies/set?replace=false", `{"name":"cap","operator":true,"pattern":"^new","definition":{"max-age":"12h"}}`, "200"},
		{"POST /api/v1/policies/set?replace=false", `{"name":"cap","operator":true,"pattern":"^x","definition":{"max-age":"1h"}}`, "409"},
		{"POST /api/v1/streams?dry_run=true", `{"name":"new","arguments":{"max-age":"2D"}}`, "200 note capped note result"},
		{"POST /api/v1/super-streams", `{"name":"new","partitions":2}`, "201"},
		{"POST /api/v1/policies/set", `{"name":"month","pattern":"^new","definition":{"max-age":"30D"}}`, "200 note capped"},
		{"PUT /api/v1/streams/%2F/new/retention?partitions=all&dry_run=true", `{"max-age":"30D"}`, "200 note capped"},
		{"PUT /api/v1/streams/%2F/new/retention?partitions=all&dry_run=true", `{"max-age":"1h"}`, "200 note replace"},

		{"DELETE /api/v1/permissions/%2F/a?accept=", "", "204 note definitions-file"},
		{"DELETE /api/v1/users/a?accept=", "", "204 note definitions-file"},
		{"DELETE /api/users/b", "", "204 note definitions-file"},

		{"POST /api/v1/bindings?accept=", `{"exchange":"sales","destination":"quiet","key":"q"}`, "200 note partition note partition"},
		{"POST /api/v1/bindings/delete?accept=", `{"exchange":"sales","destination":"quiet","key":"q"}`, "200 note partition"},
		{"POST /api/v1/bindings?accept=", `{"exchange":"amq.direct","destination":"quiet"}`, "200"},
		{"POST /api/bindings/%2F/e/sales/q/quiet", `{"routing_key":"q"}`, "201 note partition note partition"},
		{"DELETE /api/bindings/%2F/e/sales/q/quiet/q", "", "204 note partition"},
		{"DELETE /api/v1/streams/%2F/sales-3?accept=", "", "204 note partition"},
		{"DELETE /api/queues/%2F/sales-2", "", "204 note partition"},
	} {
		before := n.changes()
		if got, _ := n.findings(row.call, row.body); got != row.want {
			t.Errorf("%s %s: %s, want %s", row.call, row.body, got, row.want)
		}
		added := n.changes()[len(before):]
		acts := row.want[0] == '2' && !strings.Contains(row.call, "dry_run")
		if !acts && len(added) > 0 {
			t.Errorf("%s has changed %q", row.call, added)
		}
		recorded := slices.ContainsFunc(added, func(e string) bool { return strings.Contains(e, "despite a finding") })
		if want := acts && strings.Contains(row.want, "accepted"); recorded != want {
			t.Errorf("%s adds to the audit log %q", row.call, added)
		}
	}
}

func TestFindings_retentionInTheManagementAPI(t *testing.T) {
	n := startWithFindings(t)
	policy := func(age string) string { return `{"pattern":"^s$","definition":{"max-age":"` + age + `"}}` }
	file := `{"policies":[{"vhost":"/","name":"p","pattern":"^s$","definition":{"max-age":"1D"}}]}`
	for _, row := range []struct {
		call, body string
		acts       bool
	}{
		{"PUT /api/policies/%2F/p", policy("9D"), true},
		{"PUT /api/policies/%2F/p?accept=", policy("8D"), false},
		{"PUT /api/policies/%2F/p?accept=retention", policy("8D"), true},
		{"POST /api/definitions?accept=", file, false},
		{"POST /api/definitions?accept=retention", file, true},
	} {
		before := len(n.changes())
		if got, _ := n.findings(row.call, row.body); (got[0] == '2') != row.acts || (len(n.changes()) > before) != row.acts {
			t.Errorf("%s: %s, with the changes %q", row.call, got, n.changes()[before:])
		}
	}
}

func TestFindings_expiryInAQuietPartition(t *testing.T) {
	n := startWithFindings(t)
	n.must("PUT /api/v1/streams/%2F/sales-0/tracking/app", `{"offset":0}`)
	n.must("PUT /api/v1/streams/%2F/sales-0/tracking/gone", `{"offset":0}`)
	for i, tick := 1, time.Tick(50*time.Millisecond); i < 600; i++ {
		n.must("PUT /api/v1/streams/%2F/sales-1/tracking/app", fmt.Sprintf(`{"offset":%d}`, i))
		if _, list := n.findings("POST /api/v1/streams/%2F/sales-0/tracking/expire?dry_run=true", `{"older_than_ms":500}`); len(list) > 0 {
			if !strings.HasPrefix(list[0].Text, `"app" still stores`) {
				t.Errorf("%+v", list)
			}
			return
		}
		<-tick
	}
	t.Error("there is no finding")
}

func TestFindings_usersTextStaysText(t *testing.T) {
	n := startWithFindings(t)
	n.must("POST /api/v1/super-streams", jsonOf(object{"name": "bül 😀", "partitions": 2}))
	n.subscribe("s", map[string]string{"name": oddName})
	_, list := n.findings("POST /api/v1/streams/%2F/s/tracking/copy", jsonOf(object{"from": "none", "to": oddName}))
	if len(list) != 1 || !strings.Contains(list[0].Text, fmt.Sprintf("%q", oddName)) {
		t.Errorf("%+v", list)
	}
	res, _ := n.send("DELETE /api/v1/stream?vhost=%2F&stream=b%C3%BCl+%F0%9F%98%80-0", "")
	if header := res.Header.Get(admin.FindingHeader); !strings.Contains(header, `"b\u00fcl \ud83d\ude00"`) {
		t.Errorf("the header is %s", header)
	}
}

// Only the calls on partitions have findings for a user who is no administrator.
func TestFindings_revealNothingToATenant(t *testing.T) {
	n := startWithFindings(t)
	n.must("POST /api/v1/vhosts", `{"name":"own"}`)
	n.must("POST /api/v1/super-streams", `{"vhost":"own","name":"mine","partitions":2}`)
	n.must("POST /api/v1/users", `{"name":"tenant","password":"tenant-password","tags":["policymaker"]}`)
	n.must("PUT /api/v1/permissions/own/tenant", `{"configure":".*","write":".*","read":".*"}`)
	n.must("PUT /api/v1/users/a/tags?accept=resume", `{"tags":[]}`)
	n.must("PUT /api/v1/streams/%2F/s/tracking/billing?accept=connected", `{"offset":0}`)
	n.login = "tenant:tenant-password"
	for call, want := range map[string]int{
		"DELETE /api/v1/streams/%2F/s/tracking/billing?accept=": http.StatusForbidden,
		"DELETE /api/v1/users/a?dry_run=true":                   http.StatusForbidden,
		"PUT /api/v1/cluster/members/n1/drain?accept=":          http.StatusForbidden,
		"DELETE /api/users/a":                                   http.StatusForbidden,
		"DELETE /api/queues/%2F/sales-0?accept=":                http.StatusNotFound,
		"DELETE /api/bindings/%2F/e/sales/q/sales-0/0":          http.StatusNotFound,
	} {
		if got, _ := n.findings(call, ""); got != fmt.Sprint(want) {
			t.Errorf("%s: %s, want %d", call, got, want)
		}
	}
	if got, _ := n.findings("DELETE /api/queues/own/mine-0", ""); got != "204 note partition" {
		t.Errorf("its own partition: %s", got)
	}
	n.must("GET /api/v1/super-streams/own/mine", "") // all that the note names
	if events := n.must("GET /api/v1/events", ""); strings.Contains(events, "despite") {
		t.Errorf("it sees the findings of others: %s", events)
	}
}
