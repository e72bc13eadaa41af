//go:build cases

package operations

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// settingsWithin bounds a command that only reads files, on a busy machine.
const settingsWithin = time.Minute

// shownSettings returns a server's effective settings by key, and any error.
func shownSettings(t *testing.T, args ...string) (values map[string]string, problem string) {
	t.Helper()
	variables := 0
	for variables < len(args) && strings.HasPrefix(args[variables], "MILLRACE_") {
		variables++
	}
	command := append(append([]string{}, args[:variables]...), "config", "show", "--effective", "-o", "json")
	c := harness.StartCommand(t, nil, append(command, args[variables:]...)...)
	c.Wait(settingsWithin)
	var list []struct {
		Key   string
		Value any
	}
	values = map[string]string{}
	if err := json.Unmarshal([]byte(c.Out()), &list); err != nil {
		return values, c.Err()
	}
	for _, e := range list {
		values[e.Key] = fmt.Sprint(e.Value)
		if n, is := e.Value.(float64); is {
			values[e.Key] = fmt.Sprintf("%.0f", n)
		}
	}
	return values, c.Err()
}

// A spelling means the same in the file, the environment and a flag.
func TestSettings_spellings(t *testing.T) {
	t.Parallel()
	rows := []struct{ key, text, want string }{
		{"stream.handshake_timeout", "10", "10s"},
		{"stream.request_timeout", "1.5", "1.5s"},
		{"stream.close_timeout", "20 S", "20s"},
		{"stream.heartbeat", "0", "-1s"}, // none
		{"retention.interval", "5 minutes", "5m0s"},
		{"scrub.period", "14d", "336h0m0s"},
		{"advertised.port", "05552", "5552"},
		{"stream.connections", "1,500", "1500"},
		{"disk.free_min", "2GB", "2000000000"},
		{"stream.frame_max", "2 mib", "2097152"},
		{"log.level", "WARNING", "warn"},
		{"publisher.duplicate", "Refuse", "refuse"},
		{"join", "a:7081, b:7081 ", "[a:7081 b:7081]"},
		{"stream.loopback_users", "none", "[]"},
		{"stream.tls.addr", "none", ""},
	}
	secret := filepath.Join(t.TempDir(), "secret")
	var file strings.Builder
	var variables, flags []string
	for _, r := range append(rows, struct{ key, text, want string }{"cluster.secret_file", secret, secret}) {
		fmt.Fprintf(&file, "%s = %q\n", r.key, r.text)
		variables = append(variables, "MILLRACE_"+strings.ToUpper(strings.ReplaceAll(r.key, ".", "__"))+"="+r.text)
		flags = append(flags, "--"+strings.NewReplacer(".", "-", "_", "-").Replace(r.key)+"="+r.text)
	}
	for by, args := range map[string][]string{"file": {"--config", rig.WriteFile(t, "millrace.TOML", file.String())}, "environment": variables, "flags": flags} {
		values, problem := shownSettings(t, args...)
		if problem != "" {
			t.Errorf("%s: %s", by, problem)
		}
		for _, r := range rows {
			if values[r.key] != r.want {
				t.Errorf("%s = %q by %s is %q, want %q", r.key, r.text, by, values[r.key], r.want)
			}
		}
	}
}

// Scripts and Compose files pass empty variables for unset values. These change nothing, above all
// not who may log in from outside.
func TestSettings_emptyVariables(t *testing.T) {
	t.Parallel()
	file := rig.WriteFile(t, "m.toml", "[stream]\nconnections = 50\n")
	for _, row := range []struct {
		variables []string
		want      map[string]string
	}{
		{[]string{"MILLRACE_STREAM__LOOPBACK_USERS=", "MILLRACE_STREAM__CONNECTIONS=", "MILLRACE_STREAM__TLS__ADDR="},
			map[string]string{"stream.loopback_users": "[guest]", "stream.connections": "50", "stream.tls.addr": ":5551"}},
		{[]string{"MILLRACE_STREAM__HANDSHAKE_TIMEOUT=", "MILLRACE_LOG__LEVEL= "},
			map[string]string{"stream.handshake_timeout": "10s", "log.level": "info"}},
	} {
		values, problem := shownSettings(t, append(row.variables, "--config", file)...)
		for key, want := range row.want {
			if values[key] != want || problem != "" {
				t.Errorf("%s is %q, want %q; %s", key, values[key], want, problem)
			}
		}
	}
}

// An invalid setting is refused with its line and the valid values.
func TestSettings_refused(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		name, file string
		says       []string
	}{
		{"nanoseconds", "[retention]\ninterval = 10000000000\n", []string{`retention.interval is "10000000000", but must be a time such as 10s`, "line 2"}},
		{"out of range", "[stream]\nhandshake_timeout = \"10ns\"\nheartbeat = \"5M\"\n[scrub]\nperiod = 0\n", []string{
			"stream.handshake_timeout: 10ns is not from 1ms to 365d", "line 2", "stream.heartbeat: 3600h0m0s is not from 1s to 1d; 0 = none", "line 3",
			"scrub.period: 0s is not from 1s", "line 5",
		}},
		{"ambiguous numbers", "disk.free_min = \"1,5GB\"\nstream.connections = \"1.5\"\n", []string{`disk.free_min is "1,5GB", but must be a size such as`, `stream.connections is "1.5", but must be a whole number`}},
		{"syntax", "[stream]\n\naddr = :5552\n", []string{"line 3", "addr = :5552"}},
		{"a no-break space", "[stream]\nconnections\u00a0= 5\n", []string{"line 2", `\u00a0`, "no-break space"}},
		{"another code page", "[node]\n# von J\xf6rg\n", []string{"line 2", "not in UTF-8"}},
		{"twice", "[log]\nlevel = \"info\"\nlevel = \"warn\"\n", []string{"line 3", "log.level", "line 2"}},
		{"no such files", "[tls]\ncert = \"none.crt\"\nkey = \"none.key\"\n[cluster]\nsecret_file = \"none.txt\"\n", []string{"tls.cert: open none.crt", "cluster.secret_file: ", "none.txt"}},
		{"no such node's certificate", "[node.tls]\ncert = \"none.crt\"\nkey = \"none.key\"\nca = \"none.ca\"\n", []string{"node.tls.cert: open none.crt"}},
	} {
		c := harness.StartCommand(t, nil, "config", "validate", rig.WriteFile(t, "m.toml", row.file))
		if code := c.Wait(settingsWithin); code != 2 {
			t.Errorf("%s: exit %d, want 2: %s", row.name, code, c.Err())
		}
		for _, part := range row.says {
			if !strings.Contains(c.Err(), part) {
				t.Errorf("%s: %q is not in %s", row.name, part, c.Err())
			}
		}
	}
}

// A wrong file is refused at once, however large it is or deep.
func TestSettings_hugeFiles(t *testing.T) {
	t.Parallel()
	const most = 1 << 20
	var keys strings.Builder
	for i := 0; keys.Len() < most-20; i++ {
		fmt.Fprintf(&keys, "a%d=1\n", i)
	}
	for _, row := range []struct{ name, file, says string }{
		{"more than 1 MiB", strings.Repeat("#\n", most), "too large"},
		{"unknown keys", keys.String(), "more\n"},
		{"lists in lists", "join = " + strings.Repeat("[", most-10), "brackets"},
		{"keys in a table with a long name", "[" + strings.Repeat("a", most/2) + "]\n" + strings.Repeat("b=1\n", most/9), "more\n"},
	} {
		begin := time.Now()
		c := harness.StartCommand(t, nil, "config", "validate", rig.WriteFile(t, "m.toml", row.file))
		if code := c.Wait(settingsWithin); code != 2 || !strings.Contains(c.Err(), row.says) || len(c.Err()) > 10_000 {
			t.Errorf("%s: exit %d, want 2, and %q in %.1000s", row.name, code, row.says, c.Err())
		}
		t.Logf("FIGURE %s: %.1f s; goal 1 s", row.name, time.Since(begin).Seconds())
	}
}
