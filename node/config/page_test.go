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

// TestPage keeps docs/settings.md equal to the settings; make docs writes it.
func TestPage(t *testing.T) {
	const page = "../../docs/settings.md"
	want := settingsPage()
	if *rewrite {
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(page)
	if err != nil || string(got) != want {
		t.Errorf("docs/settings.md is out of date, %v: run `make docs`", err)
	}
}

func settingsPage() string {
	var b strings.Builder
	b.WriteString("# Settings\n\n`make docs` writes this page. [Running Millrace](operate.md#settings) says how to set them: in a file, by a variable or by a flag.\n" +
		"`stream.frame_max` is `MILLRACE_STREAM__FRAME_MAX` and `--stream-frame-max`.\n\n| setting | default | meaning |\n|---|---|---|\n")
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
