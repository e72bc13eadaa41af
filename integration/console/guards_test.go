package console

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// The API, the command line and the console show the same finding for each guard. In the console, a blocking
// finding keeps the action from running until the user accepts its kind.
func TestGuards(t *testing.T) {
	t.Parallel()
	file := rig.WriteFile(t, "definitions.json", `{"users": [{"name": "tool", "tags": "resume"}, {"name": "filed"}]}`)
	b, c := startBrowser(t), harness.StartCluster(t, 2, "--definitions-file", file)
	n := c.Nodes[0]
	const consumer = "<b>bül</b>"
	n.Run(t, "stream", "create", "orders").Want(0)
	n.Run(t, "super", "create", "sales", "--partitions", "3").Want(0)
	n.Publish(t, "orders", numbered(10)...)
	n.Run(t, "tracking", "set", "orders", consumer, "5").Want(0)
	n.Run(t, "tracking", "set", "orders", "idle", "5").Want(0)
	subscribe(t, dial(t, c.Nodes[1], "app"), "orders", map[string]string{"name": consumer})
	n.Run(t, "node", "drain", "n2").Want(0)
	b.do("connect", n.HTTP)
	b.do("signIn", "guest", "guest")

	for _, g := range []struct {
		kind         admin.FindingKind
		method, path string
		body         any
		command      string
		exit         int
		step         string
	}{
		{admin.FindingConnected, "PUT", "streams/%2F/orders/tracking/%3Cb%3Eb%C3%BCl%3C%2Fb%3E", map[string]int{"offset": 1}, "tracking set orders " + consumer + " 1 --yes", 4, "rewindConnected"},
		{admin.FindingConnected, "DELETE", "streams/%2F/orders/tracking/%3Cb%3Eb%C3%BCl%3C%2Fb%3E", nil, "tracking delete orders " + consumer + " --yes", 4, "deleteConnected"},
		{admin.FindingResume, "PUT", "users/tool/tags", admin.UserTags{}, "user tags tool", 7, "dropResume"},
		{admin.FindingLastNode, "PUT", "cluster/members/n1/drain", nil, "node drain n1", 7, "drainLast"},
		{admin.FindingBeyondEnd, "PUT", "streams/%2F/orders/tracking/idle", map[string]int{"offset": 99}, "tracking set orders idle 99 --dry-run", 0, "setBeyondEnd"},
		{admin.FindingFile, "DELETE", "users/filed", nil, "user delete filed", 2, "deleteFiledUser"},
		{admin.FindingPartition, "DELETE", "streams/%2F/sales-2", nil, "", 0, "deletePartition"},
	} {
		answer := n.Request(g.method, "/api/v1/"+g.path+"?accept=&dry_run=true", g.body)
		failure := admin.Failure{Findings: admin.FindingsIn(answer.Header)}
		if answer.Status == http.StatusPreconditionFailed {
			harness.Must(t, json.Unmarshal([]byte(answer.Body), &failure))
		}
		if len(failure.Findings) != 1 || failure.Findings[0].Kind != g.kind {
			t.Fatalf("%s %s: %d %+v", g.method, g.path, answer.Status, failure)
		}
		text := failure.Findings[0].Text
		if g.command != "" {
			n.Run(t, strings.Fields(g.command)...).Want(g.exit, text)
		}
		if shown := b.do(g.step); !slices.Equal(shown, []string{text}) {
			t.Errorf("the API finds %q, and the console shows %q", text, shown)
		}
		if g.command == "" { // its command would act, so it runs last
			n.Run(t, "stream", "delete", "sales-2", "--yes").Want(0, text)
		}
	}
	n.Run(t, "events").Want(0, "connected: ", "resume: ", "last-node: ")
}
