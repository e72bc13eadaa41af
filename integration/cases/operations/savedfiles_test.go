//go:build cases

package operations

import (
	"encoding/json"
	"fmt"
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
			harness.Run(t, "stream", "list", "--addr", n.HTTP)
		}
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
		harness.Run(t, "user", "list", "--addr", n.HTTP, "--user", "jörg", "--password-file", rig.WriteFile(t, "password", password))
		harness.Run(t, "user", "delete", "jörg", "--yes", "--addr", n.HTTP)

		c = harness.StartCommand(t, strings.NewReader(password), "user", "add", form, "--tags", "administrator", "--addr", n.HTTP)
		if code := c.Wait(settingsWithin); code != 0 {
			t.Errorf("%s from a pipe: exit %d: %s", form, code, c.Err())
		}
		harness.Run(t, "user", "list", "--addr", n.HTTP, "--user", form, "--password-file", rig.WriteFile(t, "password", "from rabbit"))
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
	if err := json.Unmarshal([]byte(harness.Run(t, "user", "list", "--addr", n.HTTP, "-o", "json")), &list); err != nil || len(list) != 1+len(rig.SavedForms("")) {
		t.Errorf("users: %v, %v; want guest and one for each form", list, err)
	}
	c := harness.StartCommand(t, strings.NewReader("secret \r\n"), "user", "add", "windows", "--addr", n.HTTP)
	if code := c.Wait(settingsWithin); code != 2 || !strings.Contains(c.Err(), "has a blank") {
		t.Errorf("a password from echo on Windows: exit %d: %s", code, c.Err())
	}
}
