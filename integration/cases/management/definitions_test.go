//go:build cases

package management

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"mime/multipart"
	"os"
	"strings"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// everyDefinition has every kind of entry. everything.txt beside it lists their outcomes.
const everyDefinition = "../../../admin/definitions/testdata/everything.json"

// importFile runs import definitions, and checks its exit code and parts of its output.
func (m manager) importFile(code int, args []string, parts ...string) string {
	m.Helper()
	return m.node.Run(m.T, append([]string{"import", "definitions"}, args...)...).Want(code, parts...)
}

func TestDefinitions_importedTwice(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	m := manager{t, c.Others(c.MetaLeader())[0], "guest"}
	leftOut := strings.Fields("MD5 auditor (?<!x)y nobody shovel mqtt (?<=w)eb jobs votes broken sixth work plugins")
	empty := m.get("definitions")
	m.importFile(1, []string{everyDefinition, "--dry-run"}, append(leftOut, "ha-all", "no federation", "would create   2 virtual hosts", "6 streams", "2 super streams, 1 exchange")...)
	planned := m.importFile(1, []string{everyDefinition, "--dry-run", "-o", "csv"})
	m.get("definitions", empty)
	m.importFile(1, []string{everyDefinition, "-o", "csv"}, planned)
	first := m.get("definitions")
	if again := m.importFile(1, []string{everyDefinition}, leftOut...); strings.Contains(again, "created") || strings.Contains(again, "updated") {
		t.Errorf("the second import changes something:\n%s", again)
	}
	text, err := os.ReadFile(everyDefinition)
	harness.Must(t, err)
	m.want(400, "POST definitions", string(text), "imported except", "year", "votes")
	m.want(400, "POST definitions", first, "no federation")
	m.get("definitions", first)

	w := &tenantsTest{t, m.node}
	w.connect("bob", "shop")
	w.connect("jörg", "shop")
	ann := w.connect("ann", "shop")
	m.wantPartitions(ann, "invoices", "invoices-us", "invoices-eu")
	if _, err := ann.QueryOffset(t.Context(), "secret-plans", "secret-plans"); client.Code(err) != wire.CodeAccessRefused {
		t.Errorf("the lookahead does not protect secret-plans: %v", err)
	}
	if err := ann.Create(t.Context(), "orders", map[string]string{"max-age": "1h"}); client.Code(err) != wire.CodeStreamAlreadyExists {
		t.Errorf("a client declares orders as it did before the policy: %v", err)
	}
	m.get("queues/shop/orders", `"x-max-age":"1h"`, `"effective_policy_definition":{"max-age":"7D"}`)
	m.get("queues/shop/invoices-us", `"effective_policy_definition":{"max-length-bytes":9007199254740993,`)
	m.get("queues/shop/invoices-eu", `"effective_policy_definition":{"max-length-bytes":1000000,`)
	m.get("queues/logs/web", `"arguments":{"x-queue-type":"stream"}`, `"effective_policy_definition":{}`)
	m.get("vhost-limits/shop", `{"max-connections":50,"max-queues":5}`)
	m.get("user-limits/ann", `{"max-connections":9}`)
	if leaders := m.get("queues?columns=node"); strings.Count(leaders, m.node.Name+"@") == 6 {
		t.Errorf("the importing node leads every stream: %s", leaders)
	}
}

// A file of definitions may have up to 64 MiB, in any form that an editor saves. It may also come
// as a form's upload. An error names the line.
func TestDefinitions_files(t *testing.T) {
	t.Parallel()
	m := manager{t, harness.Start(t), "guest"}
	const file = "{\n\"queues\": [{\"name\": \"größe\", \"type\": \"stream\"}]\n}\n"
	m.importFile(2, []string{rig.WriteFile(t, "cut.json", file[:len(file)-3])}, "cut.json, line 2")
	m.importFile(3, []string{rig.WriteFile(t, "d.json", file), "--into-vhost", "none"})
	m.want(400, "POST definitions", strings.Repeat(" ", 64<<20+1-len(file))+file, "too large")
	m.get("queues", "[]")
	m.want(204, "POST definitions", strings.Repeat(" ", 64<<20-len(file))+file)
	for form, text := range rig.SavedForms(file) {
		m.want(201, "PUT vhosts/"+rig.InPath(form), "")
		m.importFile(0, []string{rig.WriteFile(t, "d.json", text), "--into-vhost", form}, fmt.Sprintf("%-14s 1 stream", "created"))
		m.want(204, "POST definitions/"+rig.InPath(form), text)
		m.get("queues/"+rig.InPath(form)+"?columns=name", `[{"name":"größe"}]`)
	}

	var upload bytes.Buffer
	form := multipart.NewWriter(&upload)
	part, err := form.CreateFormFile("file", "d.json")
	harness.Must(t, err)
	_, err = io.WriteString(part, `{"vhosts": [{"name": "uploaded"}]}`)
	harness.Must(t, errors.Join(err, form.Close()))
	harness.Must(t, m.node.Request("POST", m.node.Management+"/api/definitions", upload.Bytes(), harness.Header("Content-Type", form.FormDataContentType())).Err)
	m.get("vhosts/uploaded")
}

func TestDefinitions_shortenRetentionOnlyIfAsked(t *testing.T) {
	t.Parallel()
	m := manager{t, harness.Start(t), "guest"}
	file := func(limit string) string {
		return `{"queues": [{"name": "s", "type": "stream"}], "policies": [{"name": "p", "pattern": ".*", "definition": {` + limit + `}}]}`
	}
	m.want(204, "POST definitions", file(`"max-age": "1D"`))
	m.want(204, "POST definitions", file(`"max-age": "7D"`))
	m.want(400, "POST definitions", file(`"max-length-bytes": 1000000`), "--accept retention")
	shorter := rig.WriteFile(t, "d.json", file(`"max-age": "8h"`))
	m.importFile(1, []string{shorter}, "--accept retention")
	m.get("queues/%2F/s", `"effective_policy_definition":{"max-age":"7D"}`)
	m.importFile(0, []string{shorter, "--shorten-retention"}, "are deleted")
	m.get("queues/%2F/s", `"effective_policy_definition":{"max-age":"8h"}`)
}
