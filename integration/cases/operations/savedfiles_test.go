//go:build cases

package operations

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

func TestSavedFiles_settings(t *testing.T) {
	t.Parallel()
	for form, text := range rig.SavedForms("# für Jörg\n[node]\nname = \"jörg\"\n\n[stream]\nconnections = 50\n") {
		values, problem := shownSettings(t, "--config", rig.WriteFile(t, "m.toml", text))
		if values["node.name"] != "jörg" || values["stream.connections"] != "50" {
			t.Errorf("%s: name %q, connections %s: %s", form, values["node.name"], values["stream.connections"], problem)
		}
	}
}

// A server starts with certificates, keys and secrets in every form that editors save.
func TestSavedFiles_keys(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	harness.Run(t, "cert", "init-ca", "prod", "--out", dir)
	harness.Run(t, "cert", "server", "localhost", "--ca", dir, "--out", dir)
	forms := map[string]map[string]string{"secret": rig.SavedForms(strings.Repeat("0123456789abcdef", 4) + "\n")}
	for _, name := range []string{"ca.crt", "localhost.crt", "localhost.key"} {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		forms[name] = rig.SavedForms(string(text))
	}
	for form := range forms["secret"] {
		at := func(name string) string { return rig.WriteFile(t, name, forms[name][form]) }
		settings := fmt.Sprintf("[tls]\ncert = %q\nkey = %q\nclient_ca = %q\n[cluster]\nsecret_file = %q\n", at("localhost.crt"), at("localhost.key"), at("ca.crt"), at("secret"))
		c := harness.StartCommand(t, nil, "config", "validate", rig.WriteFile(t, "m.toml", settings))
		if code := c.Wait(settingsWithin); code != 0 {
			t.Errorf("%s: exit %d: %s", form, code, c.Err())
		}
		if form == "powershell" {
			n := harness.Start(t, "--tls-cert", at("localhost.crt"), "--tls-key", at("localhost.key"), "--stream-tls-addr", "localhost:0")
			n.Run(t, "stream", "list").Want(0)
		}
	}
	encrypted := rig.WriteFile(t, "key", "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n")
	settings := fmt.Sprintf("[tls]\ncert = %q\nkey = %q\n", filepath.Join(dir, "localhost.crt"), encrypted)
	if c := harness.StartCommand(t, nil, "config", "validate", rig.WriteFile(t, "m.toml", settings)); c.Wait(settingsWithin) == 0 || !strings.Contains(c.Err(), "passphrase") {
		t.Errorf("an encrypted key: %s", c.Err())
	}
}

// Imported users match their file, and log in with passwords from files in every form.
func TestSavedFiles_users(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	for form, text := range rig.SavedForms(`{
  "users": [{"name": "jörg", "password_hash": "AQIDBPDcHrFdghwZj2ivFqPDGec699aizJka6I3fNdD1fDrJ", "hashing_algorithm": "rabbit_password_hashing_sha256", "tags": "administrator"}],
  "vhosts": [], "permissions": []
}
`) {
		password := rig.SavedForms("from rabbit\n")[form]
		c := harness.StartCommand(t, nil, "user", "import", rig.WriteFile(t, "definitions.json", text), "--addr", n.HTTP)
		if code := c.Wait(settingsWithin); code != 0 {
			t.Errorf("%s: exit %d: %s", form, code, c.Err())
			continue
		}
		n.Run(t, "user", "list", "--user", "jörg", "--password-file", rig.WriteFile(t, "password", password)).Want(0)
		n.Run(t, "user", "delete", "jörg", "--yes").Want(0)

		c = harness.StartCommand(t, strings.NewReader(password), "user", "add", form, "--tags", "administrator", "--addr", n.HTTP)
		if code := c.Wait(settingsWithin); code != 0 {
			t.Errorf("%s from a pipe: exit %d: %s", form, code, c.Err())
		}
		n.Run(t, "user", "list", "--user", form, "--password-file", rig.WriteFile(t, "password", "from rabbit")).Want(0)
	}
	for _, row := range []struct{ name, file, says string }{
		{"another code page", "{\"users\": [\n{\"name\": \"j\xf6rg\"}]}", "line 2: the text is not in UTF-8"},
		{"a comma too many", "{\"users\": [\n{\"name\": \"a\"},\n]}", "definitions.json, line 3"},
		{"another kind", "{\"users\":\n\"a\"}", "definitions.json, line 2"},
	} {
		c := harness.StartCommand(t, nil, "user", "import", rig.WriteFile(t, "definitions.json", row.file), "--addr", n.HTTP)
		if code := c.Wait(settingsWithin); code != 2 || !strings.Contains(c.Err(), row.says) {
			t.Errorf("%s: exit %d, want 2 and %q: %s", row.name, code, row.says, c.Err())
		}
	}
	var list []struct{ Name string }
	if err := json.Unmarshal([]byte(n.Run(t, "user", "list", "-o", "json").Want(0)), &list); err != nil || len(list) != 1+len(rig.SavedForms("")) {
		t.Errorf("users: %v, %v; want guest and one for each form", list, err)
	}
	c := harness.StartCommand(t, strings.NewReader("secret \r\n"), "user", "add", "windows", "--addr", n.HTTP)
	if code := c.Wait(settingsWithin); code != 2 || !strings.Contains(c.Err(), "has a blank") {
		t.Errorf("a password from echo on Windows: exit %d: %s", code, c.Err())
	}
}

func TestSavedFiles_namedCauses(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	n.Run(t, "stream", "create", "orders").Want(0)
	const gzipped, record = "\x1f\x8b\x08\x00\x00\x00", "{\"body\": \"a\"}\n"
	for _, row := range []struct {
		line, file string
		exit       int
		says       string
	}{
		{"publish orders FILE --json", record + record + "\n \n", 0, "2 messages"},
		{"publish orders FILE --json", record + "\n" + record + " \t\n" + record, 0, "3 messages"},
		{"publish orders FILE --json", record + "  \n" + record + "{\n", 1, "lines 1 to 3 are confirmed"},
		{"publish orders FILE --routing-separator : --store-key", "a:1\n \nb:2\n", 0, "2 messages"},
		{"publish orders FILE", gzipped, 1, "gzip"},
		{"user list --password-file FILE", "a\x00b\x00\n\x00", 2, "UTF-16"},
		{"stream import FILE copy", gzipped, 1, "gzip"},
		{"import definitions FILE", "{\"users\": [],\n}", 2, "the JSON is not valid: invalid character"},
		{"user list --password-file FILE", "", 5, "is empty"},
	} {
		rig.WantCommand(t, n, strings.Replace(row.line, "FILE", rig.WriteFile(t, "file", row.file), 1), row.exit, row.says)
	}
}

// A body often comes from a file, as with curl --data-binary @FILE.
func TestSavedFiles_bodies(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	put := func(body string) harness.Answer { return n.Request("PUT", n.Management+"/api/policies/%2F/p", body) }
	const policy = "{\"pattern\": \"^jörg\",\n\"definition\": {\"max-age\": \"7D\"}}\n"
	for form, text := range rig.SavedForms(policy) {
		if strings.Contains(text, "\x00") {
			put(text).Want(t, http.StatusBadRequest, "UTF-16")
			continue
		}
		if err := put(text).Failure(); err != nil {
			t.Errorf("%s: %v", form, err)
		}
		rig.WantCommand(t, n, "policy list", 0, "^jörg")
	}
	for text, says := range map[string]string{policy + policy: "more follows", "// note\n" + policy: "line 1: the JSON is not valid", "": "it is empty"} {
		put(text).Want(t, http.StatusBadRequest, says)
	}
}
