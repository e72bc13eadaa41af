//go:build cases

package security

import (
	"archive/zip"
	"bytes"
	"compress/gzip"
	"io"
	"io/fs"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/console"
	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/broker/admission/tokens/tokentest"
	"github.com/millrace/millrace/integration/harness"
)

// A cluster has handled every kind of secret, and one of its nodes is down. The file of diagnose has
// all parts of the other nodes, says what it lacks, and holds none of the secrets.
func TestDiagnose_holdsNoSecret(t *testing.T) {
	t.Parallel()
	issuer := tokentest.Serve(t)
	keys := issuer.URL + "/keys?signature=secret-query"
	c := harness.StartCluster(t, 3, append([]string{"MILLRACE_BOOTSTRAP__ADMIN_PASSWORD=secret-first"}, append(trusting(issuer), "--oauth-jwks", keys)...)...)
	n := c.Nodes[0]
	first := harness.As("admin", "secret-first")
	call := func(target string, body any) {
		t.Helper()
		answer := n.Request("POST", target, body, first)
		harness.Must(t, answer.Failure())
	}
	call("/api/v1/users", map[string]any{"name": "bob", "password": "secret-bob"})
	call("/api/v1/streams", map[string]any{"name": "orders"})
	call("/console/stream/messages?vhost=/&stream=orders", console.NewMessage{Body: "secret-message", Properties: [][2]string{{"a", "secret-property"}}})
	n.Request("GET", "/api/v1/streams", nil, harness.As("bob", "secret-wrong")).Want(t, 401)
	token := issuer.Token("carol", "millrace.tag:administrator")
	n.Request("GET", "/api/v1/streams", nil, harness.Header("Authorization", "Bearer "+token))
	secrets := []string{"secret-", string(c.Secret), token[strings.LastIndex(token, ".")+1:]}
	for _, hash := range passwordHash.FindAllStringSubmatch(n.Request("GET", backup.Path+"catalog", nil, first).Want(t, 200), -1) {
		secrets = append(secrets, hash[1])
	}
	if len(secrets) != 5 {
		t.Fatalf("the test has not found the hashes of both users: %q", secrets)
	}
	c.Nodes[2].Kill()

	path := filepath.Join(t.TempDir(), "report.zip")
	n.Run(t, "MILLRACE_PASSWORD=secret-first", "diagnose", path, "--user", "admin").Want(8, "wrote", "nodes/n3/")
	files := unpack(t, path)
	for name, content := range files {
		for _, secret := range secrets {
			if at := strings.Index(content, secret); at >= 0 {
				t.Errorf("%s holds a secret: %.80q", name, content[at:])
			}
		}
		if anyToken.MatchString(content) {
			t.Errorf("%s holds a token", name)
		}
	}
	for name, want := range map[string]string{
		"cluster.json": `"n3"`, "streams.json": "orders", "events.json": "bob", "changes.json": "bob", "missing.txt": "nodes/n3/", "policies.json": "[", "mirrors.json": "{",
		"nodes/n2/status.json": `"n2"`, "nodes/n2/settings.json": "keys?(hidden)", "nodes/n2/metrics.txt": "millrace_", "nodes/n2/stream-metrics.txt": "orders",
		"nodes/n2/goroutines.txt": "replication", "nodes/n2/heap.pprof": "inuse_space", "nodes/n2/cpu.pprof": "nanoseconds",
	} {
		if !strings.Contains(files[name], want) {
			t.Errorf("%s lacks %q: %.300q", name, want, files[name])
		}
	}
	for _, part := range admin.DiagnosisParts() {
		if files["nodes/n1/"+part] == "" {
			t.Errorf("the node that was asked has no %s: %s", part, files["missing.txt"])
		}
	}
}

var passwordHash = regexp.MustCompile(`"password_hash": ?"([^"]+)"`)

// unpack returns the files of a zip file by their names, with the profiles uncompressed.
func unpack(t *testing.T, path string) map[string]string {
	t.Helper()
	archive, err := zip.OpenReader(path)
	harness.Must(t, err)
	defer archive.Close()
	files := map[string]string{}
	for _, entry := range archive.File {
		content, err := fs.ReadFile(archive, entry.Name)
		harness.Must(t, err)
		if packed, err := gzip.NewReader(bytes.NewReader(content)); err == nil {
			content, err = io.ReadAll(packed)
			harness.Must(t, err)
		}
		files[entry.Name] = string(content)
	}
	return files
}
