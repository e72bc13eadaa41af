package config

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "write the page of settings anew")

// TestPage keeps docs/reference/settings.md equal to the settings; make docs writes it.
func TestPage(t *testing.T) {
	const page = "../../docs/reference/settings.md"
	want := settingsPage()
	if *rewrite {
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(page)
	if err != nil || string(got) != want {
		t.Errorf("docs/reference/settings.md is out of date, %v: run `make docs`", err)
	}
}

const settingsIntro = "# Settings\n\n" +
	"`make docs` writes this page.\n\n" +
	"## Syntax\n\n" +
	"A flag overrides an environment variable, which overrides the TOML file given by `--config`.\n" +
	"For example, `stream.frame_max` is also `MILLRACE_STREAM__FRAME_MAX` and `--stream-frame-max`. Only `bootstrap.admin_password` has no flag.\n" +
	"A node ignores empty variables, and refuses to start with an unknown setting. The systemd unit and the image change some defaults\n" +
	"with variables such as `MILLRACE_DEFAULT_DATA__DIR`, which the file overrides.\n" +
	"A variable that lacks its double underscore altogether, such as `MILLRACE_KAFKA_ADDR`, stops the start too, unless a flag, the file or\n" +
	"the right variable gives that setting. `millrace config show` makes the same checks. Both warn of a Kafka setting whose port is not set.\n\n" +
	"| type | syntax |\n" +
	"|---|---|\n" +
	"| duration | `250ms`, `1h30m`, `7d`, or a number of seconds |\n" +
	"| size | `500MB`, `2GiB`, or a number of bytes |\n" +
	"| list | comma-separated items; `none` is the empty list |\n" +
	"| address | `host:port`; `none` closes the port |\n" +
	"| certificate or key file | PEM, DER or base64-encoded PEM, without a passphrase |\n\n" +
	"## All settings\n\n" +
	"| setting | default | meaning |\n" +
	"|---|---|---|\n"

func settingsPage() string {
	var b strings.Builder
	b.WriteString(settingsIntro)
	defaults := Server()
	cell := strings.NewReplacer("|", `\|`, "<", "&lt;")
	for _, s := range defaults.settings() {
		value := cmp.Or(strings.Trim(fmt.Sprint(s.written()), "[]"), "–")
		if value != "–" {
			value = "`" + value + "`"
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s |\n", s.key, value, cell.Replace(s.help()))
	}
	return b.String()
}
