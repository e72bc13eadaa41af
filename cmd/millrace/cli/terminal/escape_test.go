package terminal

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
)

func TestEscape(t *testing.T) {
	for text, want := range map[string]string{
		"größe 👩 a\\b": "größe 👩 a\\b", "": "",
		"\x1b]0;x\x07": `\u001b]0;x\u0007`, "a\r\nb\tc": `a\r\nb\tc`, "\x00\x7f\u009b": `\u0000\u007f\u009b`,
		"a\u202eb\u2066c\u2028": `a\u202eb\u2066c\u2028`, "a\xffb\xe2\x82": `a\xffb\xe2\x82`, "\ufffd": "\ufffd",
	} {
		if got := string(Escape(nil, []byte(text))); got != want {
			t.Errorf("%q is %q, want %q", text, got, want)
		}
	}
}

// An EscapingWriter's output does not depend on how the text is split into writes.
func TestScreen_anyWrites(t *testing.T) {
	const text = "a\tgröße 👩\x1b[2J\n\u202e\xff€\r\n"
	const want = "a\tgröße 👩\\u001b[2J\n\\u202e\\xff€\\r\n"
	for size := 1; size <= len(text); size++ {
		var shown bytes.Buffer
		s := &EscapingWriter{To: &shown}
		for rest := text; rest != ""; {
			n := min(size, len(rest))
			if wrote, err := s.Write([]byte(rest[:n])); wrote != n || err != nil {
				t.Fatalf("%d of %d bytes written, %v", wrote, n, err)
			}
			rest = rest[n:]
		}
		if shown.String() != want {
			t.Errorf("in writes of %d bytes it shows %q, want %q", size, shown.String(), want)
		}
	}
}

func TestSentence(t *testing.T) {
	const odd = "a\nb"
	for want, got := range map[string]string{
		`stream $'a\012b' of x`: Sprintf("stream %s of %s", odd, "x"),
		`"a\nb" of 7`:           Sprintf("%q of %d", odd, 7),
		`x    |`:                Sprintf("%-5s|", "x"),
	} {
		if got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

// Each entry of a log is one line, whatever is in its values.
func TestLogLines(t *testing.T) {
	var out bytes.Buffer
	log := hclog.New(&hclog.LoggerOptions{Name: "m", DisableTime: true, Output: LogLines{&EscapingWriter{To: &out}}})
	forged := "a\n2026 [ERROR] \"x\""
	for _, row := range []struct {
		args []any
		want string
	}{
		{[]any{"a", 1, "b", "c d"}, `: a=1 b="c d"`},
		{[]any{"stream", forged, "vhost", "/"}, `: stream="a\n2026 [ERROR] \"x\"" vhost=/`},
		{[]any{"vhost", "/", "stream", forged}, `: vhost=/ stream="a\n2026 [ERROR] \"x\""`},
		{[]any{"a", "\n\nb\n", "c", "  | d=\n  | e", "f", 1}, `: a="\n\nb" c="  | d=\n  | e" f=1`},
		{[]any{"error", fmt.Errorf("x\x1b\xff")}, `: error="x\x1b` + "\ufffd" + `"`},
		{[]any{"list", []string{"a\nb", "\xff"}}, ""},
	} {
		out.Reset()
		log.Info("hello", row.args...)
		if got := out.String(); strings.Count(got, "\n") != 1 || !strings.HasSuffix(got, "\n") || row.want != "" && got != "[INFO]  m: hello"+row.want+"\n" {
			t.Errorf("%q is logged as\n%swant one line with\n%s", row.args, got, row.want)
		}
	}
	out.Reset()
	log.Info("a\n2026 [ERROR] b\x1b")
	if got := out.String(); got != "[INFO]  m: a\\n2026 [ERROR] b\\u001b\n" {
		t.Errorf("a message of two lines is logged as\n%s", got)
	}
}
