//go:build cases

package limits

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/millrace/millrace/integration/harness"
)

var limitsOfFiles = map[string]func(*limit){
	"body of a request": func(l *limit) {
		create := func(name string, size int64) (int, string) {
			body := fmt.Sprintf(`{"name":%q`, name)
			return l.request("POST", "/api/v1/streams", body+strings.Repeat(" ", int(size)-len(body)-1)+"}", "")
		}
		if status, answer := create("body", l.value); status != 201 {
			l.Errorf("within the limit: %d %s", status, answer)
		}
		if status, answer := create("longer-body", l.value+1); status != 400 || !strings.Contains(answer, "too large") {
			l.Errorf("beyond the limit: %d %s", status, answer)
		}
	},
	"header of a request": func(l *limit) {
		const others = 8 << 10 // what else a header has, and what the server reads ahead
		if status, answer := l.request("GET", "/api/v1/status", "", long("h", l.value-others)); status != 200 {
			l.Errorf("within the limit: %d %s", status, answer)
		}
		if status, answer := l.request("GET", "/api/v1/status", "", long("h", l.value+others)); status != 431 {
			l.Errorf("beyond the limit: %d %s", status, answer)
		}
	},
	"settings file": func(l *limit) {
		const line = "# nothing\n"
		l.file(func(size int64) []byte { return []byte(strings.Repeat(line, int(size)/len(line)+1)[:size]) }, 0, "config", "validate")
	},
	"file with a password": func(l *limit) {
		password := func(size int64) []byte { return []byte(long("p", size)) }
		l.file(password, 2, "stream", "list", "--addr", l.common.HTTP, "--password-file") // no user has one so long
	},
	"file with certificates": func(l *limit) {
		dir := l.TempDir()
		harness.Run(l, "cert", "init-ca", "limits", "--out", dir)
		certificate, err := os.ReadFile(filepath.Join(dir, "ca.crt"))
		if err != nil {
			l.Fatal(err)
		}
		l.file(func(size int64) []byte {
			return append([]byte(strings.Repeat("\n", int(size)-len(certificate))), certificate...)
		}, 0, "cert", "show")
	},
	"minimum size of the cluster secret": func(l *limit) {
		l.settings(l.value, l.value-1, func(n int64) string {
			secret := filepath.Join(l.TempDir(), "secret")
			if err := os.WriteFile(secret, []byte(long("s", n)), 0o600); err != nil {
				l.Fatal(err)
			}
			return fmt.Sprintf("[cluster]\nsecret_file = %q\n", secret)
		})
	},
	"nodes that start a cluster together": func(l *limit) {
		secret := filepath.Join(l.TempDir(), "secret")
		if err := os.WriteFile(secret, []byte(long("s", 32)), 0o600); err != nil {
			l.Fatal(err)
		}
		l.settings(l.value, l.value+1, func(n int64) string {
			return fmt.Sprintf("join = [\"n1:7081\"]\n[bootstrap]\nexpect = %d\n[cluster]\nsecret_file = %q\n", n, secret)
		})
	},
}

// request sends a request with a body and a header of its own.
func (l *limit) request(method, path, body, header string) (int, string) {
	l.Helper()
	answer := l.common.Request(method, path, body, harness.Header("X-Header", header), harness.Within(5*refusedWithin))
	harness.Must(l.T, answer.Err)
	return answer.Status, answer.Body
}

// file has a command read a file of the largest size, and one that is a byte longer. within
// is the exit code for the first.
func (l *limit) file(text func(size int64) []byte, within int, args ...string) {
	l.Helper()
	path := filepath.Join(l.TempDir(), "file")
	run := func(size int64) (int, string) {
		if err := os.WriteFile(path, text(size), 0o600); err != nil {
			l.Fatal(err)
		}
		c := harness.StartCommand(l, nil, append(args, path)...)
		return c.Wait(5 * refusedWithin), c.Err()
	}
	if code, said := run(l.value); code != within || strings.Contains(said, "more than") {
		l.Errorf("within the limit: exit %d, %s", code, said)
	}
	if code, said := run(l.value + 1); code == 0 || !strings.Contains(said, "more than") {
		l.Errorf("beyond the limit: exit %d, %s", code, said)
	}
}

// settings checks one settings file that is within a limit, and one that is beyond it.
func (l *limit) settings(within, beyond int64, text func(n int64) string) {
	l.Helper()
	for _, n := range []int64{within, beyond} {
		path := filepath.Join(l.TempDir(), "millrace.toml")
		if err := os.WriteFile(path, []byte(text(n)), 0o600); err != nil {
			l.Fatal(err)
		}
		c := harness.StartCommand(l, nil, "config", "validate", path)
		if code := c.Wait(5 * refusedWithin); (code == 0) != (n == within) || n == beyond && !strings.Contains(c.Err(), fmt.Sprint(l.value)) {
			l.Errorf("with %d: exit %d, %s", n, code, c.Err())
		}
	}
}
